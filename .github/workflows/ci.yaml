name: CI
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      steps:
        description: The steps of .ci/run, by default those of every change
        type: string
      seed:
        description: TIDEPOOL_SEED
        type: string
permissions:
  contents: read
jobs:
  ci:
    strategy:
      fail-fast: false
      matrix:
        steps: >-
          ${{ fromJSON(inputs.steps && format('["{0}"]', inputs.steps) ||
          '["static", "functional", "simulations", "racing", "integration", "release"]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    # .ci/run installs Debian's packages. Its tests create network namespaces and mounts, and run real container runtimes.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init # without an init process, the daemons that tests stop would remain as zombies
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          fetch-depth: 0 # some steps build released commits, and run their examples
      - run: git config --global --add safe.directory "$PWD"
      - name: Install micromamba, which provides Kubernetes, the release tools and the programs of interop
        uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
          generate-run-shell: false
      - name: Restore Go's caches and the tools
        if: github.ref_type != 'tag' # a release trusts no cache
        uses: actions/cache@55cc8345863c7cc4c66a329aec7e433d2d1c52a9 # v6.1.0
        with:
          path: |
            ~/.cache/go-build
            ~/.cache/tidepool-ci
            /go/pkg/mod
          key: ${{ matrix.steps }}-${{ hashFiles('**/go.sum', '.ci/steps') }}
          restore-keys: ${{ matrix.steps }}-
      - name: Run the steps
        shell: bash
        env:
          STEPS: ${{ matrix.steps }}
          TIDEPOOL_SEED: ${{ inputs.seed }}
        run: |
          read -ra steps <<<"$STEPS"
          bash .ci/run "${steps[@]}"
