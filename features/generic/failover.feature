Feature: Failover of a replicated Redis
  For any manifests with more than one Redis or Sentinel pod. Sentinels, and the replicas of a Redis Cluster, promise that a replica takes over. Plain replication does not.
  After each event there must be one writable master per shard, with all replicas in sync.

  @GEN-6
  Rule: A replica takes over from a master that crashes or freezes, and the old master rejoins

    @long @disruptive @failover
    Scenario: failover
      Given Redis runs with only what it needs
      And clients have written keys and streams
      When "failover" happens to it
      Then what was acknowledged is kept as far as the manifests promise

    @long @disruptive @failover
    Scenario: the first master freezes
      Given Redis runs with only what it needs
      And clients have written keys and streams
      When the last fault of "failover" happens to it
      Then what was acknowledged is kept as far as the manifests promise

  @GEN-7
  Rule: An isolated master is replaced, and rejoins when the network heals

    @long @master-isolated
    Scenario: master-isolated
      Given Redis runs with only what it needs
      And clients have written keys and streams
      When "master-isolated" happens to it
      Then what was acknowledged is kept as far as the manifests promise

  @GEN-8
  Rule: The deployment recovers when all its pods get new addresses at once

    @all-pods-deleted
    Scenario: all-pods-deleted
      Given Redis runs with only what it needs
      And clients have written keys and streams
      When "all-pods-deleted" happens to it
      Then what was acknowledged is kept as far as the manifests promise
