name: Redis keeps its data
description: Runs the Kubernetes manifests before and after a change, and fails if Redis loses what it kept before.
branding: { icon: shield, color: red }
inputs:
  paths:
    description: Manifests or systems to compare, separated by spaces. By default all that the change may touch.
    default: ""
  base:
    description: Revision to compare with.
    default: ${{ github.base_ref && format('origin/{0}', github.base_ref) || github.event.merge_group.base_sha || github.event.before }}
  arguments:
    description: Further arguments of `redis-conformance gate`, such as --fail-fast or --strict, separated by spaces.
    default: ""
  comment:
    description: "`true` keeps one comment on the pull request up to date. The job then needs the permission pull-requests: write."
    default: "false"
  version:
    description: Release to use, such as v0.1.0. Default is the tag of the action. Required if the action is pinned by commit or branch.
    default: ""
runs:
  using: composite
  steps:
    # Whatever users write stays in the environment, where no shell reads it as a command.
    - shell: bash
      run: '"$ACTION/ci/action"'
      env:
        ACTION: ${{ github.action_path }}
        PATHS: ${{ inputs.paths }}
        BASE: ${{ inputs.base }}
        ARGUMENTS: ${{ inputs.arguments }}
        COMMENT: ${{ inputs.comment }}
        PULL_REQUEST: ${{ github.event.pull_request.number }}
        RELEASES: ${{ github.server_url }}/${{ github.action_repository }}/releases/download/${{ inputs.version || github.action_ref }}
        GH_TOKEN: ${{ github.token }}
