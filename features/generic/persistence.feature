Feature: What a Redis keeps
  For any manifests. Each event shows which acknowledged writes survive, and every loss is reported with its cause.
  A loss is a violation only if the manifests promise to keep the data. A claim at the data directory survives the pod, and an emptyDir the container.
  The append-only file covers every kind of stop, and a snapshot at shutdown only a graceful one.

  @GEN-1
  Rule: Acknowledged writes survive a container restart, as far as the manifests promise

    Scenario Outline: <event>
      Given Redis runs with only what it needs
      And clients have written keys and streams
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
  Rule: Acknowledged writes survive the deletion of the pod, as far as the manifests promise

    Scenario Outline: <event>
      Given Redis runs with only what it needs
      And clients have written keys and streams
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
  Rule: Acknowledged writes survive a node reboot, as far as the manifests promise

    @long @disruptive @node-rebooted @demo
    Scenario: node-rebooted
      Given Redis runs with only what it needs
      And clients have written keys and streams
      When "node-rebooted" happens to it
      Then what was acknowledged is kept as far as the manifests promise

  @GEN-4
  Rule: Acknowledged writes survive a rollout and a node drain, as far as the manifests promise

    @rollout
    Scenario: rollout
      Given Redis runs with only what it needs
      And clients have written keys and streams
      When "rollout" happens to it
      Then what was acknowledged is kept as far as the manifests promise

    @disruptive @node-drained
    Scenario: node-drained
      Given Redis runs with only what it needs
      And clients have written keys and streams
      When "node-drained" happens to it
      Then what was acknowledged is kept as far as the manifests promise

  @GEN-5
  Rule: Acknowledged writes survive the loss of the node, as far as the manifests promise

    @long @disruptive @node-lost
    Scenario: node-lost
      Given Redis runs with only what it needs
      And clients have written keys and streams
      When "node-lost" happens to it
      Then what was acknowledged is kept as far as the manifests promise
