# .gitlab-ci.yml, see docs/guides/reviews.md
#
# "kinstall recover" fetches pki/ and the lock file from the cluster, so no job commits anything.
stages: [plan, apply]

variables:
  GIT_DEPTH: "0"

default:
  tags: [kinstall] # runners that can reach the hosts; allow them only for protected branches and members' merge requests

review:
  stage: plan
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event" && $CI_MERGE_REQUEST_SOURCE_PROJECT_ID == $CI_PROJECT_ID
  script:
    - kinstall validate inventory.hcl
    - kinstall recover inventory.hcl
    - kinstall plan inventory.hcl -out review.plan
    - kinstall show review.plan -format markdown > review.md
    - >-
      curl --fail --silent --show-error --request POST
      --header "PRIVATE-TOKEN: $REVIEW_TOKEN" --form "body=<review.md"
      "$CI_API_V4_URL/projects/$CI_PROJECT_ID/merge_requests/$CI_MERGE_REQUEST_IID/notes"

plan:
  stage: plan
  rules:
    - if: $CI_PIPELINE_SOURCE == "push" && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  script:
    - kinstall recover inventory.hcl
    - kinstall plan inventory.hcl -out cluster.plan
    - kinstall show cluster.plan
    - kinstall show cluster.plan -format html > plan.html
  artifacts:
    paths: [cluster.plan, plan.html]
    access: developer
    expire_in: 1 week

apply:
  stage: apply
  needs: [plan]
  rules:
    - if: $CI_PIPELINE_SOURCE == "push" && $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
      when: manual # starting this job approves the plan
  environment: production
  resource_group: cluster
  script:
    - kinstall recover inventory.hcl
    - kinstall apply cluster.plan

drift:
  stage: plan
  rules:
    - if: $CI_PIPELINE_SOURCE == "schedule"
  script:
    - kinstall recover inventory.hcl
    - kinstall plan inventory.hcl -detailed-exitcode
