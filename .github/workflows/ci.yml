name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  debian-12:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      # ./dev lint takes Helm from conda-forge.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba

      # The sanitizers of Debian 12 fail with more than 28 bits of address randomization.
      - name: Prepare the kernel
        run: |
          sudo modprobe -a fuse loop
          sudo sysctl vm.mmap_rnd_bits=28

      # The tests mount, and create loop devices and namespaces. They need the host's /dev to see new devices, a real
      # filesystem for their stores, and an init that reaps daemons.
      - name: Run .ci/run on Debian 12
        run: >
          docker run --rm --init --privileged
          --volume /dev:/dev --volume /tmp --volume /var/tmp
          --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro"
          --volume "$PWD:/src" --workdir /src
          debian:12 .ci/run
