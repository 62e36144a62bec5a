Feature: What AIKernel's services have of the cache
  What the document "Redis Distributed Cache" promises under "Application Configuration" and "Compliance". The services are clients of
  ours that read the document's own settings; some ask each Redis who is master, and some the Sentinels.

  @HA-23
  Rule: The cache client keeps its prefix, lifetimes, compression, time-outs and retries
    Section "Application Configuration".

    Scenario: what services cache lies in Redis as they are told
      Given Redis runs from the variant "catalog-api"
      And every client uses the cache
      When clients have asked for things of every kind
      Then every key in Redis begins with "aikernel_"
      And they are kept there as listed
        | what            | seconds |
        | resources       | 300     |
        | search results  | 600     |
        | version history | 3600    |
        | lineage queries | 900     |
        | relationships   | 600     |
      And texts of up to 1024 bytes can be read there, and longer ones are compressed

    Scenario: Redis comes later than its clients
      When the clients of the variant "catalog-api" are started, and Redis is not
      Then each of them answers without it, having tried to connect 3 times
      When Redis is started too
      Then every client uses the cache

    Scenario: Redis hangs
      Given Redis runs from the variant "catalog-api"
      And every client uses the cache
      When every Redis is frozen
      Then each client waits 5000 ms for an answer, and as long for a connection

    @long @variant
    Scenario: hits and misses are told
      Given Redis runs from the variant "catalog-api"
      Then their statistics are published every 60 seconds

  @HA-24
  Rule: Hit rate is at 90 percent and invalidation under 5 seconds
    Section "Compliance". Without a workload the first figure means nothing. Ours asks for 20,000 resources, the most popular ones far more
    often than the rest (Zipf's law, exponent 0.99), and they need half as much memory again as there is.

    Scenario: the cache is too small for everything
      Given Redis runs from the variant "catalog-api" with these settings
        """
        maxmemory 14mb
        repl-backlog-size 1mb
        """
      And every client uses the cache
      When clients ask for more than it can hold
      Then at least 90 percent of it is there

    Scenario: things change
      Given Redis runs from the variant "catalog-api"
      And every client uses the cache
      And things change while every client reads them
      Then every client sees each change within 5 seconds

    @variant
    Scenario: things change while the master is lost
      Given Redis runs from the variant "catalog-api"
      And every client uses the cache
      And things change while every client reads them
      When the master is stopped
      Given another Redis is master within the time that the Sentinels' settings give
      Then every client reads from the cache again
      And every client sees each change within 5 seconds
