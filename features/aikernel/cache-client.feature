Feature: How AIKernel's services use the cache
  The guarantees of the document "Redis Distributed Cache" under "Application Configuration" and "Compliance". The services are example
  clients that read the document's settings. Some find the master by asking each Redis, and some by asking the Sentinels.

  @HA-23
  Rule: The cache client applies its key prefix, TTLs, compression, timeouts and retries
    Section "Application Configuration".

    Scenario: cached items have the configured prefix, TTL and compression
      Given Redis runs from the variant "catalog-api"
      And every client uses the cache
      When clients have requested items of every kind
      Then every key in Redis begins with "aikernel_"
      And the cached items have these TTLs
        | what            | seconds |
        | resources       | 300     |
        | search results  | 600     |
        | version history | 3600    |
        | lineage queries | 900     |
        | relationships   | 600     |
      And values of up to 1024 bytes are stored as plain text, and longer ones are compressed

    Scenario: Redis starts after its clients
      When the clients of the variant "catalog-api" are started, and Redis is not
      Then each client answers without Redis after 3 connection attempts
      When Redis is started too
      Then every client uses the cache

    Scenario: Redis hangs
      Given Redis runs from the variant "catalog-api"
      And every client uses the cache
      When every Redis is frozen
      Then each client waits 5000 ms for an answer, and as long for a connection

    @long @variant
    Scenario: hits and misses are published
      Given Redis runs from the variant "catalog-api"
      Then the clients publish their statistics every 60 seconds

  @HA-24
  Rule: The hit rate is at least 90 percent, and invalidation takes at most 5 seconds
    Section "Compliance". A hit rate depends on the load. This one requests 20,000 resources, popular ones far more often than the rest
    (Zipf's law, exponent 0.99). Together they need 1.5 times the memory of the cache.

    Scenario: the cache is too small for all items
      Given Redis runs from the variant "catalog-api" with these settings
        """
        maxmemory 14mb
        repl-backlog-size 1mb
        """
      And every client uses the cache
      When clients request more items than the cache can hold
      Then the hit rate is at least 90 percent

    Scenario: cached items change
      Given Redis runs from the variant "catalog-api"
      And every client uses the cache
      And cached items keep changing while every client reads them
      Then every client sees each change within 5 seconds

    @variant
    Scenario: cached items change during a failover
      Given Redis runs from the variant "catalog-api"
      And every client uses the cache
      And cached items keep changing while every client reads them
      When the master is stopped
      Given another Redis is master within the time that the Sentinel settings allow
      Then every client reads from the cache again
      And every client sees each change within 5 seconds
