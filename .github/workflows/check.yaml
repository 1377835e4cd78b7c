name: check

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

jobs:
  quick:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, macos-15]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: actions/setup-go@v6
        with: { go-version-file: go.mod }
      # Some tests compare kinstall with other programs, if those are installed.
      - if: runner.os == 'Linux'
        run: sudo e2e/lab/install.sh unit lint
      - run: make lint test
      - if: runner.os == 'Linux'
        run: make test-slow
      - if: runner.os == 'Linux'
        run: make compatibility

  race:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - uses: actions/setup-go@v6
        with: { go-version-file: go.mod }
      - run: make test-race

  lab:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v6
        with: { persist-credentials: false }
      - uses: actions/setup-go@v6
        with: { go-version-file: go.mod }
      # sudo changes HOME. Root would compile everything without the restored Go
      # caches, and put a second copy of them on a disk of 14 GB.
      - run: make build
      # sudo also changes PATH, and the Go of setup-go is only on the user's PATH.
      - run: sudo env "PATH=$PATH" make -o build lab COMPONENTS=official
      - run: sudo make -o build lab-down
