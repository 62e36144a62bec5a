Feature: Monitoring of AIKernel's cache with Prometheus and Grafana
  The guarantees of the document "Redis Distributed Cache" under "Monitoring".
  Steps after "the rest is only recommended" go beyond the document, and give warnings.

  @HA-16 @metrics
  Rule: Prometheus can scrape the key metrics of each Redis on port 9121
    Section "Prometheus Metrics". Its other three metrics come from the application: aikernel_cache_hit_rate,
    aikernel_cache_hits_total and aikernel_cache_misses_total. HA-23 checks them, because that needs a running client.

    Scenario: Prometheus finds the exporters
      Given the manifests
      Then a ServiceMonitor selects each exporter
      And the rest is only recommended
      And Prometheus scrapes the cache's client if an alert reads its metrics

    @shared
    Scenario: each exporter reaches its Redis
      Given Redis runs
      Then each exporter says that its Redis is up
      And each exporter serves these metrics on port 9121
        | metric                  |
        | redis_up                |
        | redis_memory_used_bytes |
        | redis_connected_clients |

  @HA-17
  Rule: Alerts fire at their thresholds and not before
    Section "Alerts". It gives a delay only for outages. Other alerts may take 30 minutes, and replication lag has no threshold.

    Scenario Outline: <minutes> minutes of <trouble>
      Given the manifests
      Then an alert fires after <minutes> minutes of <trouble>, and not before

      Examples:
        | trouble                                   | minutes |
        | a Redis that does not answer its exporter | 5       |
        | a replica without its master              | 2       |

    Scenario: 5 minutes of a pod that answers no scrape
      The document measures availability by redis_up alone.

      Given the manifests
      And the rest is only recommended
      Then an alert fires after 5 minutes of a pod that answers no scrape, and not before

    Scenario: every alert fires in some failure
      Given the manifests
      And the rest is only recommended
      Then each alert can fire

    @shared @side-check
    Scenario: alerts use only metrics that exist
      Given Redis runs
      Then every metric in the alerts comes from an exporter or from the cache client

    Scenario Outline: <alarming> <measure>
      Given the manifests
      Then no alert fires at <harmless> <measure>
      And an alert fires within 30 minutes at <alarming> <measure>

      Examples:
        | measure                             | harmless | alarming |
        | percent of maxmemory in use         | 90       | 91       |
        | ms for a command                    | 100      | 101      |
        | connected clients                   | 5000     | 5001     |
        | rejected connections a minute       | 0        | 1        |
        | evicted keys a second               | 100      | 101      |
        | MiB between master and replica      | 0        | 1024     |
        | percent of reads found in the cache | 70       | 69       |

  @HA-18
  Rule: The dashboard aikernel-redis-cache uses only metrics that exist
    Section "Grafana Dashboard".

    Scenario: Grafana can import the dashboard
      Given the manifests
      Then the dashboard "aikernel-redis-cache" exists, and its queries are valid

    @shared
    Scenario: no panel stays empty
      Given Redis runs
      Then every metric in the dashboard comes from an exporter or from the cache client
