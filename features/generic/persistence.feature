Feature: What a Redis keeps
  For any manifests: what becomes of acknowledged writes at each event? Every loss is reported with its cause.
  A loss breaks a promise only if the manifests make one: a claim under the data directory promises to outlive the pod, an emptyDir the container; the append-only file promises it for every end, a snapshot at shutdown only for an orderly one.

  @GEN-1
  Rule: What Redis acknowledged outlives a restart of its container as far as the manifests promise

    Scenario Outline: <event>
      Given Redis runs with only what it needs
      And clients have written to it
      When "<event>" happens to it
      Then what was acknowledged is kept as far as the manifests promise

      @container-terminated
      Examples:
        | event                |
        | container-terminated |

      @container-killed @demo
      Examples:
        | event            |
        | container-killed |

  @GEN-2
  Rule: What Redis acknowledged outlives the deletion of its pod as far as the manifests promise

    Scenario Outline: <event>
      Given Redis runs with only what it needs
      And clients have written to it
      When "<event>" happens to it
      Then what was acknowledged is kept as far as the manifests promise

      @pod-deleted @demo
      Examples:
        | event       |
        | pod-deleted |

      @pod-force-deleted
      Examples:
        | event             |
        | pod-force-deleted |

  @GEN-3
  Rule: What Redis acknowledged outlives a restart of its node as far as the manifests promise

    @long @disruptive @node-rebooted @demo
    Scenario: node-rebooted
      Given Redis runs with only what it needs
      And clients have written to it
      When "node-rebooted" happens to it
      Then what was acknowledged is kept as far as the manifests promise

  @GEN-4
  Rule: What Redis acknowledged outlives a rollout and the drain of its node as far as the manifests promise

    @rollout
    Scenario: rollout
      Given Redis runs with only what it needs
      And clients have written to it
      When "rollout" happens to it
      Then what was acknowledged is kept as far as the manifests promise

    @disruptive @node-drained
    Scenario: node-drained
      Given Redis runs with only what it needs
      And clients have written to it
      When "node-drained" happens to it
      Then what was acknowledged is kept as far as the manifests promise

  @GEN-5
  Rule: What Redis acknowledged outlives the loss of its node as far as the manifests promise

    @long @disruptive @node-lost
    Scenario: node-lost
      Given Redis runs with only what it needs
      And clients have written to it
      When "node-lost" happens to it
      Then what was acknowledged is kept as far as the manifests promise
