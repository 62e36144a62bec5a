# A system with one guarantee that a mistake turns red, and one that cannot fail.
cat > redis.yaml <<END
{apiVersion: v1, kind: Pod, metadata: {name: redis, labels: {app: redis}}, spec: {containers: [{name: redis, image: "redis:7"}]}}
END
cat > own.feature <<END
Feature: Own
  @OWN-1
  Rule: Redis is not exposed
    Scenario: its Services
      Given the manifests
      Then no object exposes Redis outside the cluster
  @OWN-2
  Rule: Redis has a name
    Scenario: its name
      Given the manifests
      Then the object "Pod/redis" has "redis" at "/metadata/name"
END
echo 'systems: {own: {features: own.feature, manifests: redis.yaml}}' > redis-conformance.yaml
redis-conformance mutate own --format json
