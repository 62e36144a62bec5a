Feature: A system with several files and a variant

  @SHOP-1
  Rule: The keys choose the manifests

    Scenario: The system
      Given Redis runs
      When the document's commands are run
        """
        test -f "$REPOSITORY_ROOT/Cargo.toml" || test -f "$REPOSITORY_ROOT/shop.feature"
        """
      Then the setting "maxclients" of each master is "200"

    Scenario: Its variant
      Given the manifests of the variant "chart"
      Then the object "ConfigMap/till" has "a b shop" at "/data/all"
      And the object "Secret/login" has "Opaque" at "/type"
