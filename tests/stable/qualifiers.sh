# A guarantee that holds on a repaired copy.
cat > redis.yaml <<END
{apiVersion: v1, kind: Pod, metadata: {name: a, labels: {app: a}}, spec: {containers: [{name: redis, image: "redis:7", args: [--appendonl, "yes"]}]}}
END
cat > own.feature <<END
Feature: Own
  @OWN-1
  Rule: Redis answers
    Scenario: it is asked
      Given Redis runs
      Then Redis answers "PING" with "PONG"
END
echo 'systems: {own: {features: own.feature, manifests: redis.yaml}}' > redis-conformance.yaml
redis-conformance verify own --format json
