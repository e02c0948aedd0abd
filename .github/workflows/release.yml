# Builds the packages only after bat has passed on real clusters: docs/operate/release-gate.md.
name: Release

on:
  push:
    tags: ['v*']
  workflow_dispatch:

permissions:
  contents: read

env:
  # The newest patch release. go.mod names the oldest one, which lacks later security fixes.
  GO_VERSION: 1.26.x
  BAT_FLAGS: --parallel 8 --time-scale 5

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3]
    env:
      SHARD: ${{ matrix.shard }}/${{ strategy.job-total }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the version comes from git describe
      - uses: actions/setup-go@v7
        with:
          go-version: ${{ env.GO_VERSION }}
          check-latest: true
      - name: Build
        run: |
          make deps
          sudo bin/bat --build-images
      - name: Set up a cluster
        run: sudo bin/singlevm setup --nodes 3 --ingress
      - name: Run the acceptance tests
        run: |
          mkdir -p reports
          # shellcheck disable=SC2086
          sudo bin/bat $BAT_FLAGS --policy .ci/release-policy.yaml --shard "$SHARD" \
            --junit reports/bat.xml --tap reports/bat.tap --html reports/bat.html
      - name: Remove the cluster
        if: always()
        run: sudo bin/singlevm cleanup
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: reports-${{ matrix.shard }}
          path: reports/

  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: ${{ env.GO_VERSION }}
          check-latest: true
      - run: make vulncheck

  packages:
    needs: gate
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: actions/setup-go@v7
        with:
          go-version: ${{ env.GO_VERSION }}
          check-latest: true
      - run: make packages
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          if-no-files-found: error
          path: |
            bin/*.deb
            bin/*.rpm
            bin/arm64/*.deb
            bin/arm64/*.rpm
