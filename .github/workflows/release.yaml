name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: write

jobs:
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: actions/setup-go@v6
        with: { go-version-file: go.mod, cache: false }
      - run: make release VERSION="$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
