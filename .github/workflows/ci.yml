name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 3 * * 0'
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  debian-12:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ github.event_name == 'schedule' && 360 || 90 }}
    env:
      BASE: ${{ github.event.pull_request.base.sha || github.event.before }}
      # A change gets its share of each pool of tests. The weekly run takes them whole.
      COMMAND: ${{ github.event_name == 'schedule' && './dev lint && ./dev test --full' || '.ci/run' }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the analyzers need to know what has changed
          persist-credentials: false

      # ./dev takes GCC, CMake, Node.js and Helm from conda-forge.
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba

      # The sanitizers of Debian 12 fail with more than 28 bits of address randomization.
      - name: Prepare the kernel
        run: |
          sudo modprobe -a fuse loop
          sudo sysctl vm.mmap_rnd_bits=28

      # The tests mount, and create loop devices and namespaces. They need the host's /dev to see new devices, a real
      # filesystem for their stores, and an init that reaps daemons.
      - name: Run the tests on Debian 12
        run: >
          docker run --rm --init --privileged --env CI --env BASE
          --volume /dev:/dev --volume /tmp --volume /var/tmp
          --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro"
          --volume "$PWD:/src" --workdir /src
          debian:12 sh -c "$COMMAND"
