Feature: A change over existing data
  For any manifests and an older version of them, named with --from. The old ones run and get data; then the new ones are applied.

  @GEN-9
  Rule: Existing data survives the change from the old manifests to the new ones

    @upgrade
    Scenario: upgrade
      Given Redis runs with only what it needs
      And clients have written keys and streams
      When "upgrade" happens to it
      Then what was acknowledged is kept as far as the manifests promise
