Feature: Ends of Redis
  Phrases that name a single end; the built-in features name events.

  @ENDS-1
  Rule: Writes outlive each end of the Redis container or its pod

    Scenario Outline: Redis is <ended>
      Given Redis runs
      And clients have written keys and streams
      When Redis is <ended>
      Then Redis is ready within the time that its probes and grace period allow
      And what was acknowledged is kept as far as the manifests promise

      Examples:
        | ended         |
        | terminated    |
        | killed        |
        | deleted       |
        | force-deleted |
