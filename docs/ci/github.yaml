# .github/workflows/cluster.yaml, see docs/guides/reviews.md
#
# "kinstall recover" fetches pki/ and the lock file from the cluster, so no job commits anything.
name: cluster

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 3 * * *"

permissions:
  contents: read

jobs:
  review:
    # No secrets and no access to the hosts, so this job also runs for forks.
    if: github.event_name == 'pull_request'
    runs-on: ubuntu-latest
    permissions:
      contents: read
      pull-requests: write
    steps:
      - uses: actions/checkout@v6
        with: { fetch-depth: 2, persist-credentials: false }
      - uses: actions/setup-go@v6
        with: { go-version: stable, cache: false }
      - run: go install github.com/kinstall/kinstall/cmd/kinstall@latest # use the version of your own runners
      - run: | # HEAD merges the pull request into the base branch, which is HEAD^
          kinstall diff HEAD^ inventory.hcl -download -format markdown > "$RUNNER_TEMP/review.md" || code=$?
          cat "$RUNNER_TEMP/review.md" >> "$GITHUB_STEP_SUMMARY"
          test -z "$code"
      - if: ${{ !cancelled() && github.event.pull_request.head.repo.full_name == github.repository }} # a fork's token can't comment
        run: test -s "$RUNNER_TEMP/review.md" && gh pr comment "$NUMBER" --body-file "$RUNNER_TEMP/review.md"
        env:
          GH_TOKEN: ${{ github.token }}
          NUMBER: ${{ github.event.pull_request.number }}

  plan:
    if: github.event_name == 'push'
    runs-on: [self-hosted, kinstall]
    steps:
      - uses: actions/checkout@v6
        with: { fetch-depth: 0 }
      - run: |
          kinstall recover inventory.hcl
          kinstall plan inventory.hcl -out cluster.plan
          kinstall show cluster.plan -format markdown >> "$GITHUB_STEP_SUMMARY"
          kinstall show cluster.plan -format html > plan.html
      - uses: actions/upload-artifact@v6
        with:
          name: plan
          path: |
            cluster.plan
            plan.html

  apply:
    needs: plan
    runs-on: [self-hosted, kinstall]
    environment: production # reviewers read the plan in the previous job's summary, and approve
    concurrency: cluster
    steps:
      - uses: actions/checkout@v6
        with: { fetch-depth: 0 }
      - uses: actions/download-artifact@v7
        with:
          name: plan
      - run: |
          kinstall recover inventory.hcl
          kinstall apply cluster.plan

  drift:
    if: github.event_name == 'schedule'
    runs-on: [self-hosted, kinstall]
    steps:
      - uses: actions/checkout@v6
        with: { fetch-depth: 0 }
      - run: |
          kinstall recover inventory.hcl
          kinstall plan inventory.hcl -detailed-exitcode
