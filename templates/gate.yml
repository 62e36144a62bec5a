# Component for GitLab: compares the manifests of a merge request with those before it, and shows in the merge request what Redis loses.
spec:
  inputs:
    stage:
      default: test
    paths:
      description: Manifests or systems to compare, separated by spaces. By default all that the change may touch.
      default: ""
    arguments:
      description: Further arguments of `redis-conformance gate`, such as --fail-fast or --strict.
      default: ""
    image:
      description: An image built from the Dockerfile. By default from your project's container registry.
      default: $CI_REGISTRY_IMAGE/redis-conformance:0.1.0
---
redis-conformance:
  stage: $[[ inputs.stage ]]
  image:
    name: $[[ inputs.image ]]
    entrypoint: [""]
  rules:
    - if: $CI_PIPELINE_SOURCE == "merge_request_event"
  variables:
    # The whole history: only it tells where the change begins.
    GIT_DEPTH: 0
    XDG_CACHE_HOME: $CI_PROJECT_DIR/.redis-conformance/cache
  # The verdicts after one merge request are those before the next.
  cache:
    key: redis-verdicts
    paths:
      - .redis-conformance/cache/redis-conformance/verdicts
      - .redis-conformance/cache/redis-conformance/images/blobs
      - .redis-conformance/cache/redis-conformance/images/references
    when: always
  script:
    - redis-conformance gate --base "${CI_MERGE_REQUEST_TARGET_BRANCH_SHA:-$CI_MERGE_REQUEST_DIFF_BASE_SHA}" $[[ inputs.arguments ]] --report gitlab=quality.json $[[ inputs.paths ]]
  artifacts:
    when: always
    reports:
      codequality: quality.json
