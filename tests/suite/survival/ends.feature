Feature: Ends of Redis
  Phrases that name a single end; the built-in features name events.

  @ENDS-1
  Rule: Writes outlive each end of the Redis container or its pod

    Scenario Outline: the Redis <ended>
      Given Redis runs from the manifests
      And clients have written to it
      When the Redis <ended>
      Then Redis serves again within the time that its manifests give
      And what was acknowledged is kept as far as the manifests promise

      Examples:
        | ended                    |
        | container is terminated  |
        | container is killed      |
        | pod is deleted in order  |
        | pod is deleted by force  |
