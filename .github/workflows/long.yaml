name: Long tests
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: The first seed, to repeat an earlier run
        type: string
  workflow_call:
    inputs:
      seed:
        type: string
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      steps: ${{ steps.list.outputs.steps }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - id: list
        shell: bash
        run: bash .ci/run --list-long | jq -Rrn '"steps=\([inputs])"' >>"$GITHUB_OUTPUT"
  long:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.list.outputs.steps) }}
    uses: ./.github/workflows/ci.yaml
    with:
      steps: packages tools build ${{ matrix.step }}
      # Each night gets its own thousand seeds, and a rerun gets the same ones.
      seed: ${{ inputs.seed || format('{0}000', github.run_number) }}
  registries:
    if: github.event_name != 'push' # the checklist runs it before a release, which a registry's outage must not block
    uses: ./.github/workflows/ci.yaml
    with:
      steps: registries
  newest-go:
    if: github.event_name == 'schedule' # a Go release that breaks the tests must not block ours
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: golang:latest
      options: --init
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - run: go version && go test -timeout 40m ./...
