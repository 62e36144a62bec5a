Feature: Events in a user's own feature

  @EVENTS-1
  Rule: A single Redis keeps its writes

    Scenario Outline: <event>
      Given Redis runs
      And clients have written keys and streams
      When "<event>" happens to it
      Then Redis is ready within 30 seconds
      And no acknowledged writes are lost

      Examples:
        | event                |
        | container-killed     |
        | container-terminated |
        | pod-deleted          |
        | pod-force-deleted    |
        | rollout              |
        | node-drained         |
        | node-rebooted        |
        | node-lost            |

  @EVENTS-2
  Rule: A replicated Redis keeps its writes

    Scenario Outline: <event>
      Given Redis runs with only what it needs
      And clients have written keys and streams
      When "<event>" happens to it
      Then no acknowledged writes are lost
      And what was acknowledged is kept as far as the manifests promise

      Examples:
        | event            |
        | failover         |
        | master-isolated  |
        | all-pods-deleted |
