# The kind lane on GitLab: `include: ci/gitlab-kind.yaml`. Nodes are kind's own images, and pods pull theirs as anywhere; what only this
# repository has (the image of client pods, what stands for our services) is loaded from archives.
#
# The runner must be privileged, as GitLab's hosted ones are: Docker runs in the job itself, not in a service beside it, so that the
# cluster's address is that of the job.
.with-docker:
  image: rust:1.100-bookworm
  timeout: 90 minutes
  interruptible: true
  variables:
    CARGO_HOME: $CI_PROJECT_DIR/.cargo-home
  cache:
    key:
      files: [Cargo.lock]
      prefix: kind
    paths:
      - .cargo-home/registry
      - target
  before_script:
    - ci/bootstrap --all
    # A control group may hold processes or other groups, not both: the job's go into one of their own.
    - |
      if [ -f /sys/fs/cgroup/cgroup.controllers ]; then
        mkdir -p /sys/fs/cgroup/job
        xargs -rn1 </sys/fs/cgroup/cgroup.procs >/sys/fs/cgroup/job/cgroup.procs || true
        sed -e 's/ / +/g' -e 's/^/+/' </sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
      fi
    # Not on the job's own root, an overlay, on which no other can be stacked.
    - dockerd --data-root "$CI_BUILDS_DIR/.docker" >dockerd.log 2>&1 &
    - timeout 60 sh -c 'until docker info >/dev/null 2>&1; do sleep 1; done' || { cat dockerd.log; exit 1; }
  artifacts:
    when: on_failure
    expire_in: 1 week
    paths:
      - .redis-conformance/evidence
      - dockerd.log

# Three machines share the guarantees, each with a cluster of its own.
kind:
  extends: .with-docker
  parallel: 3
  script:
    - REDIS_CONFORMANCE_SHARD=$CI_NODE_INDEX/$CI_NODE_TOTAL cargo test --features kind --test guarantees

# The rest of `cargo test --features kind`.
kind-other-tests:
  extends: .with-docker
  script:
    - 'cargo test --features kind -- --skip={local,kind}::{mcp,agentsmith,aikernel}::'
