name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  ci:
    uses: ./.github/workflows/ci.yaml
  long:
    uses: ./.github/workflows/long.yaml
    with:
      seed: "0" # the seeds of a local run, so that the checklist predicts the result
  publish:
    needs: [ci, long]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    environment: release
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-go@d8cbb8045d7f43706b9177cceb36c1f91a6644d5 # v7.1.0
        with:
          # The newest patch release. go.mod has the oldest supported one, and the runner's own copy may lag behind.
          go-version: "1.27"
          check-latest: true
          cache: false
      - name: Check the tag against the version
        run: |
          . deploy/package/common
          [ "$GITHUB_REF_NAME" = "v$(source_version)" ] || { echo "the tag should be v$(source_version)" && exit 1; }
      - name: Install the tools
        run: |
          # shellcheck disable=SC1091,SC2154
          . .ci/steps
          tools
          echo "PATH=$release_path:$PATH" >>"$GITHUB_ENV"
      - name: Build, sign and publish
        env:
          COSIGN_KEY: env://SIGNING_KEY
          SIGNING_KEY: ${{ secrets.COSIGN_KEY }}
          COSIGN_PASSWORD: ${{ secrets.COSIGN_PASSWORD }}
          GH_TOKEN: ${{ github.token }}
        run: |
          IMAGE="ghcr.io/${GITHUB_REPOSITORY,,}" bash deploy/package/release dist/release
          RELEASE=dist/release bash .ci/run shipped
          crane auth login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          bash deploy/package/publish dist/release
          awk '/^## /{n++} n==1' CHANGELOG.md >dist/notes.md
          prerelease=false
          [[ $GITHUB_REF_NAME != *-* ]] || prerelease=true
          gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease="$prerelease" --notes-file dist/notes.md dist/release/*
