name: Release
on:
  push:
    tags: ["v*"]
  # Builds and tests everything, and publishes nothing.
  workflow_dispatch:
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/ci.yml
  packages:
    runs-on: ubuntu-24.04
    container: rust:1.95.0-bookworm
    steps:
      - uses: actions/checkout@v7
      - name: Check that the tag names the version
        if: github.ref_type == 'tag'
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Install the tools
        run: |
          apt-get update -q
          apt-get install -qy python3-pip qemu-user libc6-arm64-cross binutils-aarch64-linux-gnu
          pip install --break-system-packages --requirement conf/package/requirements.txt
          tests/interop/peers install
      - run: IRONKEEPER_COMMIT=$GITHUB_SHA conf/package/build --all target/packages
      - run: tests/crate/tarball target/packages/ironkeeper-*-linux-x86_64.tar.gz
      - run: tests/crate/aarch64 target/aarch64-unknown-linux-gnu/dist/ironkeeper
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: target/packages
  images:
    needs: [test, packages]
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7
      - run: |
          docker build --build-arg "IRONKEEPER_COMMIT=$GITHUB_SHA" --tag ironkeeper \
            --file conf/docker/Dockerfile .
      - if: github.event_name == 'push'
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}-$(uname -m)
          docker tag ironkeeper "$image"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          docker push "$image"
  publish:
    if: github.event_name == 'push'
    needs: images
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - env:
          GH_TOKEN: ${{ github.token }}
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          docker buildx imagetools create --tag "$image" "$image"-{x86_64,aarch64}
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --generate-notes ./*
