Feature: The shop's Redis
  Written for 0.1.0. SHOP-1 is run; the other promises are only read.

  @SHOP-1 @quick
  Rule: What Redis acknowledged is kept
    Any text may stand here.

    Background:
      Given Redis runs from the manifests

    # A comment.
    @restart
    Scenario Outline: the pod is <ended>
      Given clients have written to it
      When the Redis pod is <ended>
      Then Redis is ready again within 60 seconds
      And every acknowledged write is still there
      But the data directory does not hold "dump.rdb"

      Examples:
        | ended   |
        | deleted |

  @SHOP-2
  Rule: The manifests are as they should be

    Scenario: claims, pods and settings
      Given the manifests
      Then the claim "redis-data" in namespace "shop" asks for "1Gi"
      And Redis has 1 replica in namespace "shop"
      And the liveness probe runs "redis-cli ping" after 10, each 15 and for at most 3 seconds
      And no object exposes Redis outside the cluster
      And every pod has the account and the configuration that it asks for
      And the key "redis-url" of the secret "shop" is "redis://redis:6379"
      And the kustomization "kustomization.yaml" lists
        | file      |
        | shop.yaml |

    @long @waits
    Scenario: settings of its own
      When the manifests are applied with these settings
        """
        maxmemory 14mb
        appendonly yes
        """
      Then Redis does not start, and names the line "appendonly"
      When keys are written until more than 1000 have been evicted, while half of the keys are read again and again
      Then no write was refused

  @SHOP-3
  Rule: Faults are survived

    @disruptive
    Scenario: pods, nodes and links
      Given a cluster with 3 nodes
      And Redis runs from the variant "three"
      And clients keep writing to the cache
      When the node that runs Redis is drained
      And a Redis is evicted
      And one packet in 10 is lost between the Redis and Sentinels
      Then one Redis is master and 2 follow it
      And no two Redis run on the same node
      When the master is frozen
      Then another Redis is master within the time that the Sentinels' settings give
      And never were two masters writable for longer than 2 seconds
      When Redis is rolled out anew
      Then never did two Redis serve at once

  @SHOP-4
  Rule: Clients and what is around them

    @shared
    Scenario: those who may connect
      Given Redis runs from the manifests
      Then every Redis refuses clients without the password
      And no Redis and no Sentinel answers without TLS
      And new connections reach each Redis pod as listed
        | namespace | label       | port | comes through |
        | shop      | app: basket | 6379 | yes           |

    Scenario: servers, jobs, caches and those who watch
      Given the runbook's "backup" was carried out
      And the dispatcher is ready
      When a job is in flight
      And the tenant "acme" is registered at the "postgres" server
      Then the "postgres" server knows no tenant "other"
      And no two servers share a database
      And every client uses the cache
      And each exporter says that its Redis is up
      And an alert fires within 30 minutes at 91 percent of maxmemory in use
