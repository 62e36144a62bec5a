Feature: Where MCP servers keep their tenants
  What the document "Redis Persistence for Tenant Configurations" promises to everybody who registers a tenant. Where it tells two orders,
  or one that loses tenants, the order here is the one that keeps them.

  @MCP-S1
  Rule: Tenants are stored under mcp:<server>:tenant:<id>, each server in its own database
    Section "Storage Structure".

    @shared
    Scenario: a tenant has something at each server, and registers at all at once
      Given Redis runs from the manifests
      And the tenant "acme" has a PostgreSQL database with the table "loans"
      And the tenant "acme" has an object store with the bucket "letters"
      When the tenant "acme" is registered at the "postgres", "minio" and "pdf-generator" servers at once
      Then database 0 holds the tenant "acme" of the "postgres" server under "mcp:postgres:tenant:acme", with everything that it was given
      And database 1 holds the tenant "acme" of the "minio" server under "mcp:minio:tenant:acme", with everything that it was given
      And database 2 holds the tenant "acme" of the "pdf-generator" server under "mcp:pdf-generator:tenant:acme", with everything that it was given

    Scenario: names that could be taken for somebody else's
      Given Redis runs from the manifests
      And the tenant "acme" is registered at the "pdf-generator" server
      When somebody wants to register these tenants at the "pdf-generator" server
        | name        | repeated |
        | ACME        | 1        |
        | ac*         | 1        |
        | acme:tenant | 1        |
        | ../acme     | 1        |
        | x           | 255      |
        | é           | 200      |
      Then each is kept under its own name, or refused and not kept
      And database 2 holds the tenant "acme" of the "pdf-generator" server under "mcp:pdf-generator:tenant:acme", with everything that it was given

  @MCP-S2
  Rule: Values are JSON with all of a tenant's parameters
    Section "Data Format".

    @shared
    Scenario: 64 KiB of special characters come back as they were
      Given Redis runs from the manifests
      When the tenant "Łódź: a*b?[c]{d} \e" is registered at the "pdf-generator" server with 64 KiB of special characters
      Then database 2 holds the tenant "Łódź: a*b?[c]{d} \e" of the "pdf-generator" server under "mcp:pdf-generator:tenant:Łódź: a*b?[c]{d} \e", with everything that it was given

  @MCP-S3
  Rule: Host, port, database and password come from the environment, with the document's defaults
    Section "Environment Variables": redis, 6379, a number for each server and no password.

    Scenario Outline: servers are told <what>
      Kubernetes sets REDIS_PORT to an address for every Service that is called redis.

      Given Redis runs from the manifests, and servers are told <what>
      When the tenant "acme" is registered at the "pdf-generator" server
      Then database <number> holds the tenant "acme" of the "pdf-generator" server under "mcp:pdf-generator:tenant:acme", with everything that it was given

      Examples:
        | what                             | number |
        | nothing of it                    | 2      |
        | only what Kubernetes tells them  | 2      |
        | to use database 5                | 5      |

    Scenario: Redis wants a password
      Given Redis runs from the variant "password"
      When the tenant "acme" is registered at the "pdf-generator" server
      Then database 2 holds the tenant "acme" of the "pdf-generator" server under "mcp:pdf-generator:tenant:acme", with everything that it was given

  @MCP-S4
  Rule: A starting server connects, loads from Redis, then from the environment, which wins, and makes its pools
    Section "Startup Sequence".

    Scenario: a tenant is in both
      Given Redis runs from the manifests
      And the tenant "acme" is registered at the "pdf-generator" server with the text "from Redis"
      And the tenant "other" is registered at the "pdf-generator" server with the text "of another"
      When the "pdf-generator" server is rolled out with the tenant "acme" in its environment, with the text "from the environment"
      Then the "pdf-generator" server works for the tenant "acme" by the text "from the environment"
      And the "pdf-generator" server works for the tenant "other" by the text "of another"

  @MCP-S5
  Rule: Registering makes the pool, then remembers, then stores
    Section "Tenant Registration". The document "Tenant Configuration Persistence" tells another order, which keeps tenants that nobody can
    work for: refuted.

    @shared
    Scenario: what a tenant has cannot be reached
      Given Redis runs from the manifests
      When somebody wants to register the tenant "out-of-reach" at the "postgres" server
      Then it is refused, and the "postgres" server knows no tenant "out-of-reach"

    Scenario: Redis refuses it
      Given Redis runs from the manifests
      When Redis takes no more writes
      And somebody wants to register the tenant "acme" at the "pdf-generator" server
      Then it is refused, and the "pdf-generator" server knows no tenant "acme"

  @MCP-S6
  Rule: A tenant is looked up in memory, in Redis, in the environment, and else is an error
    Section "Tenant Lookup Priority".

    @shared
    Scenario: a server is asked for tenants that it has not loaded
      Given Redis runs from the manifests
      And the tenant "loaded" is registered at the "pdf-generator" server with the text "in memory"
      When the tenant "loaded" of the "pdf-generator" server is written to Redis by another server, with the text "in Redis"
      And the tenant "new" of the "pdf-generator" server is written to Redis by another server, with the text "in Redis"
      Then the "pdf-generator" server works for the tenant "loaded" by the text "in memory"
      And the "pdf-generator" server works for the tenant "new" by the text "in Redis"
      And the "pdf-generator" server knows no tenant "nobody"

  @MCP-S7
  Rule: Without Redis the server goes on, warns, and stores again when Redis returns
    Section "Graceful Degradation".

    Scenario: Redis goes and comes back
      Given Redis runs from the manifests
      And the tenant "before" is registered at the "pdf-generator" server
      When Redis is away
      And the tenant "meanwhile" is registered at the "pdf-generator" server
      Then the server says that it is not kept yet
      And the "pdf-generator" server works for the tenant "before" as before
      When Redis is there again
      Then Redis has the tenant "meanwhile" of the "pdf-generator" server as soon as it can

    Scenario: a server begins without Redis
      Given Redis runs from the manifests
      And the tenant "before" is registered at the "pdf-generator" server
      When Redis is away
      And the "pdf-generator" server is rolled out with the tenant "own" in its environment, with the text "from the environment"
      Then the "pdf-generator" server works for the tenant "own" by the text "from the environment"
      When Redis is there again
      And the tenant "after" is registered at the "pdf-generator" server
      Then Redis has the tenant "after" of the "pdf-generator" server as soon as it can
      And the "pdf-generator" server works for the tenant "before" as before

  @MCP-S8
  Rule: A restart of the compose project keeps the tenants
    Section "Testing". The variant is a `docker-compose.yml` with the document's services, which run as pods here.

    Scenario: docker-compose restart, of each server
      Given Redis runs from the variant "compose"
      And the tenant "acme" has a PostgreSQL database with the table "loans"
      And the tenant "acme" has an object store with the bucket "letters"
      And the tenant "acme" is registered at the "postgres" server
      And the tenant "acme" is registered at the "minio" server
      When the "postgres" server is restarted
      And the "minio" server is restarted
      Then the "postgres" server works for the tenant "acme" as before
      And the "minio" server works for the tenant "acme" as before

    Scenario: docker-compose down, then up
      A restart keeps what Redis has even without a volume. Here every container is replaced.

      Given Redis runs from the variant "compose"
      And the tenant "fedfina" has a PostgreSQL database with the table "loans"
      And the tenant "fedfina" has an object store with the bucket "letters"
      And the tenant "fedfina" is registered at the "postgres" server
      And the tenant "fedfina" is registered at the "minio" server
      When Redis is away
      And the "postgres" server is deleted
      And the "minio" server is deleted
      And Redis is there again
      Then the "postgres" server works for the tenant "fedfina" as before
      And the "minio" server works for the tenant "fedfina" as before

  @MCP-S9
  Rule: Password, TLS and a restricted network can be turned on
    Section "Recommendations for Production". Two more of them are recommended and not provided: encrypted fields, and a manager of secrets. The
    document names no setting for TLS: `REDIS_TLS` and `REDIS_CA_FILE` are ours.

    Scenario: with a password
      Given Redis runs from the variant "password"
      Then every Redis refuses clients without the password

    @unless:runbook:tls-certificates
    Scenario: with TLS for Redis itself
      Given Redis has a certificate
      And Redis runs from the variant "tls"
      Then no Redis and no Sentinel answers without TLS

    @if:runbook:tls-certificates
    Scenario: with TLS
      Given the runbook's "tls-certificates" was carried out
      And Redis runs from the variant "tls"
      Then no Redis and no Sentinel answers without TLS
      When the tenant "acme" is registered at the "pdf-generator" server
      Then database 2 holds the tenant "acme" of the "pdf-generator" server under "mcp:pdf-generator:tenant:acme", with everything that it was given

    @unless:reference
    Scenario: with a network policy for the servers
      Given Redis runs from the variant "restricted"
      Then only the workloads that use Redis reach it

    @if:reference
    Scenario: in a restricted network
      Given Redis runs from the variant "restricted"
      Then new connections reach each Redis pod as listed
        | namespace | label                                      | port | comes through |
        | mcp       | app.kubernetes.io/component: tenant-server | 6379 | yes           |
        | mcp       | app: mcp-calculator-server                 | 6379 | no            |
        | default   | app.kubernetes.io/component: tenant-server | 6379 | no            |
      When the tenant "acme" is registered at the "pdf-generator" server
      Then database 2 holds the tenant "acme" of the "pdf-generator" server under "mcp:pdf-generator:tenant:acme", with everything that it was given
