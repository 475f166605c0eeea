# A tag vVERSION publishes the packages, the container image and the Helm chart. CONTRIBUTING.md lists the repository's
# variables that this reads. Only the last job can write, and it runs no code of the repository.
name: Release

on:
  push:
    tags: ['v[0-9]*']

permissions: {}

defaults:
  run:
    shell: bash

jobs:
  notes:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check the tag, and take its section of the changelog
        env:
          REGISTRY: ${{ vars.REGISTRY }}
        run: |
          : "${REGISTRY:?set this variable in the settings of the repository}"
          version=${GITHUB_REF_NAME#v}
          grep -Fx $'\t'"VERSION $version" CMakeLists.txt
          awk -v version="$version" '/^## / { ours = $2 == version; next } ours' CHANGELOG.md >notes.md
          test -s notes.md
      - uses: actions/upload-artifact@v7
        with:
          name: notes
          path: notes.md

  test:
    needs: notes
    permissions:
      contents: read
    uses: ./.github/workflows/ci.yml

  packages:
    needs: notes
    strategy:
      matrix:
        include:
          - {runner: ubuntu-24.04, debian: 12, kinds: deb x86_64 aarch64}
          - {runner: ubuntu-24.04, debian: 13, kinds: deb}
          - {runner: ubuntu-24.04-arm, debian: 12, kinds: deb}
          - {runner: ubuntu-24.04-arm, debian: 13, kinds: deb}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    permissions:
      contents: read
    env:
      DEBFULLNAME: ${{ vars.DEBFULLNAME }}
      DEBEMAIL: ${{ vars.DEBEMAIL }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # ./dev takes GCC and CMake from conda-forge.
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
      - name: Build
        run: >
          docker run --rm --env DEBFULLNAME --env DEBEMAIL --volume "$PWD:/src" --workdir /src
          --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro"
          debian:${{ matrix.debian }} ./dev package ${{ matrix.kinds }}
      - name: Name each deb after its Debian release
        run: |
          mkdir -p out/packages
          cp build/release/packages/*.* out/packages
          [[ $RUNNER_ARCH == X64 ]] || rm out/packages/*_all.deb
          for file in out/packages/*deb; do
            mv "$file" "${file%.*}.debian${{ matrix.debian }}.${file##*.}"
          done
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.debian }}-${{ runner.arch }}
          path: out

  image:
    needs: notes
    strategy:
      matrix:
        include:
          - {runner: ubuntu-24.04, architecture: amd64}
          - {runner: ubuntu-24.04-arm, architecture: arm64}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Build
        run: |
          docker build --file docker/Dockerfile --tag protofs:${{ matrix.architecture }} \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" .
          docker run --rm protofs:${{ matrix.architecture }} version
          docker save --output image-${{ matrix.architecture }}.tar protofs:${{ matrix.architecture }}
      - uses: actions/upload-artifact@v7
        with:
          name: image-${{ matrix.architecture }}
          path: image-*.tar

  chart:
    needs: notes
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Fill in the images, and package
        env:
          REGISTRY: ${{ vars.REGISTRY }}
          CSI_SIDECARS: ${{ vars.CSI_SIDECARS }}
        run: |
          : "${CSI_SIDECARS:?set this variable in the settings of the repository}"
          sed -i -e "s|^  repository: .*|  repository: $REGISTRY/${GITHUB_REPOSITORY,,}|" \
            -e "s|^  sidecarRepository: .*|  sidecarRepository: $CSI_SIDECARS|" packaging/helm/protofs-csi/values.yaml
          helm package packaging/helm/protofs-csi --destination out/packages
      - uses: actions/upload-artifact@v7
        with:
          name: chart
          path: out

  publish:
    needs: [test, packages, image, chart]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
      - name: Push the image
        env:
          REGISTRY: ${{ vars.REGISTRY }}
          TOKEN: ${{ github.token }}
        run: |
          image=$REGISTRY/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          docker login --username "$GITHUB_ACTOR" --password-stdin "$REGISTRY" <<<"$TOKEN"
          for architecture in amd64 arm64; do
            docker load --input "image-$architecture.tar"
            docker tag "protofs:$architecture" "$image-$architecture"
            docker push "$image-$architecture"
          done
          docker buildx imagetools create --tag "$image" "$image"-{amd64,arm64}
          printf '\nContainer image: %s\n' "$image" >>notes.md
      - name: Create the release
        working-directory: packages
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          sha256sum -- *.* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --notes-file ../notes.md ./*
