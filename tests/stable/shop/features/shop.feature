Feature: The shop's Redis
  SHOP-1 is run; the other promises are only read.

  @SHOP-1 @quick
  Rule: What Redis acknowledged is kept
    Any text may stand here.

    Background:
      Given Redis runs

    # A comment.
    @restart
    Scenario Outline: the pod is <ended>
      Given clients have written keys
      When Redis is <ended>
      Then Redis is ready within 60 seconds
      And no acknowledged writes are lost
      But the setting "appendonly" of each master is not "no"

      Examples:
        | ended   |
        | deleted |

  @SHOP-2
  Rule: The manifests are as they should be

    Scenario: claims and routes
      Given the manifests
      Then the field "/spec/resources/requests/storage" of the object "PersistentVolumeClaim/redis-data" is "1Gi"
      And no object exposes Redis outside the cluster

    @long @waits
    Scenario: settings of its own
      Given Redis runs with these settings
        """
        maxmemory 14mb
        appendonly yes
        """
      Then the setting "maxmemory" of each master is 14mb

  @SHOP-3
  Rule: Faults are survived

    @disruptive
    Scenario: pods and nodes
      Given a cluster with 3 nodes
      And Redis runs from the variant "three"
      And clients keep writing keys
      When the node of Redis is drained
      Then no two Redis run on the same node
      When the master is frozen
      Then another Redis is master within the time that the Sentinel settings allow

  @SHOP-4
  Rule: The shop answers

    @shared
    Scenario: a request with headers
      Given Redis runs
      When GET "/basket" is sent to the Service "shop"
        | Accept | application/json |
      Then the answer is a success
