Feature: The restore of a backup
  For any manifests in which an init container or a Job copies a snapshot into the data directory.

  @GEN-14
  Rule: Redis loads the snapshot that the manifests restore

    @backup-restored
    Scenario: backup-restored
      Given Redis runs with only what it needs
      And clients have written keys and streams
      When "backup-restored" happens to it
      Then what was acknowledged is kept as far as the manifests promise
