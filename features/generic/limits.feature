Feature: A Redis at its limits
  For any manifests. These events take longer and fill memory or disk, so they run only when they are named.

  @GEN-10
  Rule: A power cut loses no more than appendfsync allows, and Redis starts again

    @long @disruptive @power-cut
    Scenario: power-cut
      Given Redis runs with only what it needs
      And clients have written keys and streams
      When "power-cut" happens to it
      Then what was acknowledged is kept as far as the manifests promise

  @GEN-11
  Rule: A full Redis evicts or refuses writes, and saves within its memory limit

    @long @memory-full
    Scenario: memory-full
      Given Redis runs with only what it needs
      And clients have written keys and streams
      When "memory-full" happens to it
      Then what was acknowledged is kept as far as the manifests promise

  @GEN-12
  Rule: The claim holds a full data set and its rewrite, and Redis recovers from a full volume

    @long @disk-full
    Scenario: disk-full
      Given Redis runs with only what it needs
      And clients have written keys and streams
      When "disk-full" happens to it
      Then what was acknowledged is kept as far as the manifests promise

  @GEN-13
  Rule: The grace period and the probes leave time to save and load a full data set

    @long @restart-at-capacity
    Scenario: restart-at-capacity
      Given Redis runs with only what it needs
      And clients have written keys and streams
      When "restart-at-capacity" happens to it
      Then what was acknowledged is kept as far as the manifests promise
