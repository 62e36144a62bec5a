# Verifies two guarantees that differ only in a tag. Each has a scenario that passes, and one that cannot run without --from.
set -e
mkdir side && cp -RL manifests exporter redis-conformance.yaml side && cd side && mkdir features
rule() {
  cat <<END
  @$1
  Rule: Redis is set up
    $2
    Scenario: it passes
      Given the manifests
      Then Redis has 1 replica in namespace "shop"
    @variant
    Scenario: it cannot run
      Given Redis runs with only what it needs
      When "upgrade" happens to it
      Then no acknowledged writes are lost
END
}
{ echo 'Feature: Side checks' && rule SIDE-1 @side-check && rule SIDE-2 @quick; } >features/shop.feature
redis-conformance verify shop --format json
