Feature: Events in a user's own feature

  @EVENTS-1
  Rule: A single Redis keeps its writes

    Scenario Outline: <event>
      Given Redis runs from the manifests
      And clients have written to it
      When "<event>" happens to it
      Then Redis is ready again within 30 seconds
      And every acknowledged write is still there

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
      And clients have written to it
      When "<event>" happens to it
      Then every acknowledged write is still there
      And what was acknowledged is kept as far as the manifests promise

      Examples:
        | event            |
        | failover         |
        | master-isolated  |
        | all-pods-deleted |
