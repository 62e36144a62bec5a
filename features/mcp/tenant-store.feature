Feature: Where MCP servers keep their tenants
  The guarantees of the document "Redis Persistence for Tenant Configurations".
  "MCP" stands for each of the document's servers that can run here. Each tenant has a real database or object store.
  The tag `variant` marks a further way to try a guarantee. In a step, a variant is an overlay of the manifests.

  @MCP-S1
  Rule: Tenants are stored under mcp:<server>:tenant:<id>, each server in its own database
    Section "Storage Structure".

    @shared
    Scenario: a tenant registers at each server
      Given Redis runs
      When the tenant "acme" is registered at the "MCP" server
      Then the "MCP" server has stored the tenant "acme" in its own database

  @MCP-S2
  Rule: Values are JSON with all of a tenant's parameters
    Section "Data Format". The document warns that passwords and keys are stored in plain text, and recommends encrypting them.
    So plain text is no guarantee: a server passes either way. Treat the data of Redis and its backups as secrets.

    @shared
    Scenario: the stored value is compared with the registration
      Given Redis runs
      When the tenant "globex" is registered at the "MCP" server
      Then the "MCP" server has stored the tenant "globex" as JSON with all its parameters

  @MCP-S3
  Rule: Host, port, database and password come from the environment, with the document's defaults
    Section "Environment Variables": redis, 6379, a number for each server and no password.

    Scenario: no variable is set
      Given Redis runs and the servers have no Redis settings
      When the tenant "acme" is registered at the "MCP" server
      Then the "MCP" server has stored the tenant "acme" in its own database

    @variant
    Scenario: Kubernetes sets its own REDIS_PORT
      Given Redis runs
      Then no server depends on the default of REDIS_PORT

    Scenario: REDIS_DB is 5
      Given Redis runs and the servers are set to use database 5
      When the tenant "acme" is registered at the "MCP" server
      Then the "MCP" server has stored the tenant "acme" in database 5

    Scenario: Redis requires a password
      Given Redis runs from the variant "password"
      When the tenant "acme" is registered at the "MCP" server
      Then Redis eventually has the tenant "acme" of the "MCP" server

  @MCP-S4
  Rule: At startup a server loads tenants from Redis, then from the environment, which takes precedence
    Section "Startup Sequence".

    Scenario: a tenant is both in Redis and in the environment
      Given Redis runs
      And the tenant "acme" is registered at the "MCP" server with the text "from Redis"
      And the tenant "other" is registered at the "MCP" server with the text "from Redis"
      When the "MCP" server is rolled out with the tenant "acme" in its environment, with the text "from the environment"
      Then the "MCP" server answers for the tenant "acme" with the text "from the environment"
      And the "MCP" server answers for the tenant "other" with the text "from Redis"

  @MCP-S5
  Rule: A refused registration stores nothing, and the caller learns if Redis did not store the tenant
    Section "Tenant Registration". The pool comes first and Redis last, so a failed pool leaves nothing in Redis.
    The document does not say that a pool connects at once. So a tenant with an unreachable database may be accepted, and must then be stored.
    Added by us: "the caller learns that the tenant was not stored".

    Scenario: the tenant's database is unreachable
      Given Redis runs
      And the tenant "acme" is registered at the "MCP" server
      When a client tries to register the tenant "unreachable" at the "MCP" server
      Then each tenant is stored under its own name, or refused and not stored

    Scenario: Redis refuses the write
      Given Redis runs
      And the tenant "acme" is registered at the "MCP" server
      And the tenant "globex" has a PostgreSQL database with the table "ledgers"
      And the tenant "globex" has an object store with the bucket "ledgers"
      When Redis takes no more writes
      And a client tries to register the tenant "globex" at the "MCP" server
      Then the caller learns that the tenant was not stored

    Scenario: tenants register without a pause while Redis restarts
      Each one that was confirmed as stored is there after the server restarts too.

      Given Redis runs
      And tenants keep registering at one MCP server
      When Redis refuses connections for 2 seconds
      Then the outage lasts at most 40 seconds
      When the "MCP" server is rolled out
      Then no acknowledged writes are lost

  @MCP-S6
  Rule: A tenant is looked up in memory, then in Redis, then in the environment; an unknown one is an error
    Section "Tenant Lookup Priority". A server also loads its environment at startup, so a caller cannot see when it is read.

    @shared
    Scenario: a server is asked for tenants that it has not loaded
      Given Redis runs
      And the tenant "loaded" is registered at the "MCP" server with the text "cached"
      When the tenant "loaded" of the "MCP" server is written to Redis by another server, with the text "in Redis"
      And the tenant "new" of the "MCP" server is written to Redis by another server, with the text "in Redis"
      Then the "MCP" server answers for the tenant "new" with the text "in Redis"
      And the "MCP" server answers for the tenant "loaded" with the text "cached"
      And the "MCP" server knows no tenant "nobody"

    Scenario: a tenant is only in the environment
      Given Redis runs
      When the "MCP" server is rolled out with the tenant "own" in its environment, with the text "from the environment"
      Then the "MCP" server answers for the tenant "own" with the text "from the environment"

  @MCP-S7
  Rule: Without Redis the server works and warns, and a restart loses new tenants; with Redis back it stores them again
    Section "Graceful Degradation".
    Added by us: "stores new tenants again".

    Scenario: Redis stops and comes back
      Given Redis runs
      And the tenant "before" is registered at the "MCP" server
      When Redis is scaled to zero
      And the tenant "meanwhile" is registered at the "MCP" server
      Then the "MCP" server has logged a warning
      And the "MCP" server works for the tenant "before" as before
      When Redis is scaled up again
      Then the "MCP" server stores new tenants again within 40 seconds

    Scenario: a server starts without Redis
      Given Redis runs
      When Redis is scaled to zero
      And the tenant "meanwhile" is registered at the "MCP" server
      Then the "MCP" server has logged a warning
      When Redis is scaled up again
      Then the "MCP" server stores new tenants again within 40 seconds

    Scenario: a tenant that registered without Redis is lost at a restart
      The second restart lets the server load all that Redis has.

      Given Redis runs
      And the tenant "before" is registered at the "MCP" server
      When Redis is scaled to zero
      And the tenant "meanwhile" is registered at the "MCP" server
      And the "MCP" server is rolled out
      And Redis is scaled up again
      And the "MCP" server is rolled out
      Then the "MCP" server knows no tenant "meanwhile"

    @variant
    Scenario: tenants from the environment work without Redis
      Given Redis runs
      When Redis is scaled to zero
      And the "MCP" server is rolled out with the tenant "own" in its environment, with the text "from the environment"
      Then the "MCP" server answers for the tenant "own" with the text "from the environment"

  @MCP-S8
  Rule: A restart of the Compose project keeps the tenants
    Section "Testing". The variant is the Compose file beside the manifests. Its services run as pods here.

    Scenario: docker-compose restart of each server
      Given Redis runs from the variant "compose"
      And the tenant "acme" is registered at the "MCP" server
      When the "MCP" server is restarted
      Then the "MCP" server works for the tenant "acme" as before

    Scenario: each service has its own database
      Given Redis runs from the variant "compose"
      Then no two servers share a database

    @variant
    Scenario: docker-compose down, then up
      A restart keeps the files of Redis even without a volume. Here every container is replaced.

      Given Redis runs from the variant "compose"
      And the tenant "fedfina" is registered at the "MCP" server
      When Redis is scaled to zero
      And Redis is scaled up again
      And the "MCP" server is deleted
      Then the "MCP" server works for the tenant "fedfina" as before

  @MCP-S9
  Rule: Password, TLS and a restricted network can be turned on
    Section "Recommendations for Production". Encrypted fields and a secrets manager are recommended too, but not provided. The
    document names no server setting for TLS, so only Redis is tested with it.

    Scenario: with a password
      Given Redis runs from the variant "password"
      Then every Redis refuses clients without the password

    @unless:runbook:tls-certificates
    Scenario: with TLS and a generated certificate
      Given Redis has a certificate
      And Redis runs from the variant "tls"
      Then no Redis and no Sentinel answers without TLS

    @if:runbook:tls-certificates
    Scenario: with TLS and the runbook's certificate
      Given the runbook's "tls-certificates" procedure has been run
      And Redis runs from the variant "tls"
      Then no Redis and no Sentinel answers without TLS

    Scenario: with a network policy for the servers
      Given Redis runs from the variant "restricted"
      Then only the workloads that use Redis reach it
