# For each tag vVERSION: packages, image and chart, tested, signed and published. packaging/README.md#a-release
# A run by hand is a dry run: it pushes to a registry on the runner, and signs and publishes nothing.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

concurrency: release-${{ github.ref }}

defaults:
  run:
    shell: bash

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: read
      actions: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - name: The tag is the version, and that is new
        if: github.event_name == 'push'
        run: |
          if [ "$GITHUB_REF_NAME" != "v$(scripts/version.sh)" ]; then
            echo "::error::The tag is $GITHUB_REF_NAME, but Cargo.toml has $(scripts/version.sh)." && exit 1
          fi
          if gh release view "$GITHUB_REF_NAME" >/dev/null 2>&1; then
            echo "::error::$GITHUB_REF_NAME is released. Nodes keep an image whose name they know: take a new version." && exit 1
          fi
        env:
          GH_TOKEN: ${{ github.token }}
      - name: CI has passed for this commit
        if: github.event_name == 'push'
        run: |
          passed=$(gh run list --workflow ci.yml --event push --commit "$(git rev-parse HEAD)" --status success --json databaseId --jq length)
          if [ "$passed" = 0 ]; then
            echo "::error::CI has not passed for $GITHUB_REF_NAME. Run this workflow again when it has." && exit 1
          fi
        env:
          GH_TOKEN: ${{ github.token }}

  # Each on its own kind of processor, so that the tests run what is published. Nothing comes from a cache.
  build:
    needs: version
    strategy:
      matrix:
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    env:
      ARCHITECTURES: ${{ matrix.architecture }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26 # for the web page
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
      - run: make package
      - run: make test-package
      - name: The image, of the same binary
        run: |
          scripts/image.sh target/*-linux-gnu/release/vivace
          .tools/chart/venv/bin/python -m pytest -q -c k8s/tests/pytest.ini compose/tests/test_image.py
          mkdir target/images
          podman save --format docker-archive --output "target/images/$ARCHITECTURES.tar" "vivace:$(scripts/version.sh)"
      - uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: ${{ matrix.architecture }}
          path: |
            target/packages/vivace*
            target/images
          if-no-files-found: error

  # Builds from source, as the README does. Nothing of it is published, so `publish` does not wait for it.
  macos:
    needs: version
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: 26 # for the web page
      - run: brew install cmake pkgconf openssl@3
      - run: scripts/run.sh --version
      - run: scripts/try-binary.sh target/debug/vivace

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
      id-token: write # Sigstore certifies that this workflow signed; there is no key to keep
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          path: target
          merge-multiple: true
      - name: Tools and names
        run: |
          scripts/conda-packages.sh .tools/chart/helm3 kubernetes-helm=3.19.0
          scripts/conda-packages.sh .tools/cosign cosign=3.0.4
          .tools/cosign/bin/cosign version
          echo "$PWD/.tools/cosign/bin" >>"$GITHUB_PATH"
          {
            echo "VERSION=$(scripts/version.sh)"
            echo "IMAGE=$REGISTRY/${GITHUB_REPOSITORY,,}"
            echo "CHARTS=$REGISTRY/${GITHUB_REPOSITORY_OWNER,,}/charts"
          } >>"$GITHUB_ENV"
        env:
          REGISTRY: ${{ github.event_name == 'push' && 'ghcr.io' || 'localhost:5000' }}
      - name: The registry of a dry run
        if: github.event_name != 'push'
        run: |
          docker run --detach --publish 127.0.0.1:5000:5000 registry:3
          curl --fail --retry 10 --retry-all-errors http://localhost:5000/v2/
      # podman, Helm and cosign all read what Docker keeps.
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
        if: github.event_name == 'push'
        env:
          GH_TOKEN: ${{ github.token }}
      - run: packaging/push.sh "$IMAGE" "$CHARTS" target
      - name: Signatures
        if: github.event_name == 'push'
        run: |
          cosign sign --yes --recursive "$IMAGE@$(cat target/image-digest)"
          cosign sign --yes "$CHARTS/vivace@$(cat target/chart-digest)"
          cd target/packages
          cosign sign-blob --yes --bundle SHA256SUMS.sigstore.json SHA256SUMS
      - name: Release
        if: github.event_name == 'push'
        run: |
          cat >target/notes <<NOTES
          [What changed]($PAGES/CHANGELOG.md), and [how to install and verify it]($PAGES/docs/reference/packages.md).

          - Image: \`$IMAGE:$VERSION\`, which is \`$(cat target/image-digest)\`
          - Chart: \`oci://$CHARTS/vivace --version $VERSION\`
          NOTES
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Vivace $VERSION" --notes-file target/notes \
            --prerelease="${{ contains(github.ref_name, '-') }}" target/packages/*
        env:
          GH_TOKEN: ${{ github.token }}
          PAGES: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}
