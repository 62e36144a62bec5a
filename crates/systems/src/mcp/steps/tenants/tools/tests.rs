use super::*;
use ServerKind::{Minio, PdfGenerator, Postgres};
use proptest::prelude::*;
use rstest::rstest;

/// A tool whose arguments are required strings.
fn tool(name: &str, arguments: &[&str]) -> Tool {
    let properties: Map<String, Value> =
        arguments.iter().map(|name| ((*name).to_owned(), json!({ "type": "string" }))).collect();
    Tool {
        name: name.into(),
        input_schema: json!({ "properties": properties, "required": arguments }),
    }
}

fn registration(kind: ServerKind, input_schema: Value) -> Result<ToolInvocation, DiscoveryError> {
    discover_invocation(
        &[Tool { name: "register_tenant".into(), input_schema }],
        kind,
        ToolPurpose::Register,
        &ToolConfig::default(),
    )
}

#[rstest]
#[case::with_a_prefix(ToolPurpose::Register, &["db_unregister_tenant", "db_register_tenant"], Some("db_register_tenant"))]
#[case::in_camel_case(ToolPurpose::Register, &["registerTenant"], Some("registerTenant"))]
#[case::of_two_backends(ToolPurpose::Register, &["minio_register_tenant", "pg_register_tenant"], Some("pg_register_tenant"))]
#[case::ambiguous(ToolPurpose::Register, &["eu_register_tenant", "us_register_tenant"], None)]
#[case::of_the_document(ToolPurpose::Call, &["list_foreign_tables", "pg.list-tables", "vacuum"], Some("pg.list-tables"))]
#[case::the_only_harmless_one(ToolPurpose::Call, &["register_tenant", "remove_tenant", "show_schema"], Some("show_schema"))]
#[case::one_of_several(ToolPurpose::Call, &["show_schema", "vacuum"], None)]
fn a_tool_is_chosen_only_if_there_is_no_doubt(
    #[case] purpose: ToolPurpose,
    #[case] names: &[&str],
    #[case] expected: Option<&str>,
) {
    let tools: Vec<Tool> = names.iter().map(|name| tool(name, &["tenant_id"])).collect();
    let found = discover_invocation(&tools, Postgres, purpose, &ToolConfig::default());
    assert_eq!(found.ok().map(|invocation| invocation.tool).as_deref(), expected);
}

#[rstest]
#[case(Postgres, &["tenantId", "db_host", "dbName", "username", "db_password"], &["{tenant}", "{host}", "{database}", "{user}", "{password}"])]
#[case(Postgres, &["name", "connection_string"], &["{tenant}", "{url}"])]
#[case(Minio, &["tenant", "endpoint_url", "access_key_id", "secret_access_key"], &["{tenant}", "{url}", "{user}", "{password}"])]
#[case(PdfGenerator, &["tenant_id", "footer", "api_key"], &["{tenant}", "{text}", "{password}"])]
fn arguments_are_known_by_their_names(
    #[case] kind: ServerKind,
    #[case] names: &[&str],
    #[case] expected: &[&str],
) {
    let found = registration(kind, tool("", names).input_schema).expect("discovered");
    assert_eq!(found.arguments.values().filter_map(Value::as_str).collect::<Vec<_>>(), expected);
}

#[test]
fn nested_models_are_filled_in_and_tls_is_turned_off() {
    let schema = json!({
        "properties": { "config": { "$ref": "#/$defs/Config" } }, "required": ["config"],
        "$defs": { "Config": { "required": ["tenant_id", "endpoint"], "properties": {
            "tenant_id": { "type": "string" }, "endpoint": { "type": "string" }, "region": { "type": "string" },
            "secure": { "anyOf": [{ "type": "null" }, { "type": "boolean" }], "default": true },
        } } },
    });
    let found = registration(Minio, schema).expect("discovered");
    assert_eq!(
        found.arguments["config"],
        json!({ "tenant_id": "{tenant}", "endpoint": "{endpoint}", "secure": false })
    );
    assert_eq!(
        found.with_other_endpoint().expect("another spelling").arguments["config"]["endpoint"],
        "{url}"
    );
}

#[test]
fn an_unknown_argument_comes_from_the_config_file() {
    let tools = [tool("register_tenant", &["tenant_id", "plan"])];
    let open = discover_invocation(&tools, Postgres, ToolPurpose::Register, &ToolConfig::default())
        .expect_err("the plan is unknown");
    assert_eq!(open.problem, "needs a value for plan in register_tenant");
    assert_eq!(
        open.lines,
        [
            "register:",
            "  tool: register_tenant",
            "  arguments:",
            "    tenant_id: \"{tenant}\"",
            "    plan: null"
        ]
    );
    let config =
        ToolConfig { tool: None, arguments: Map::from_iter([("plan".into(), json!("gold"))]) };
    let found =
        discover_invocation(&tools, Postgres, ToolPurpose::Register, &config).expect("configured");
    assert_eq!(Value::Object(found.arguments), json!({ "tenant_id": "{tenant}", "plan": "gold" }));
}

fn schemas() -> impl Strategy<Value = Value> {
    let leaves = vec![
        json!({ "type": "string" }),
        json!({ "type": ["integer", "null"] }),
        json!({ "$ref": "#" }),
        json!({ "anyOf": [] }),
        json!(true),
    ];
    prop::sample::select(leaves).prop_recursive(3, 24, 4, |inner| {
        prop::collection::btree_map(
            "tenant_id|host|port|dsn|ssl|[a-zA-Z_é]{0,4}",
            (inner, any::<bool>()),
            0..5,
        )
        .prop_map(|fields| {
            let required: Vec<&String> = fields
                .iter()
                .filter(|(_, (_, required))| *required)
                .map(|(name, _)| name)
                .collect();
            let properties: Map<String, Value> =
                fields.iter().map(|(name, (schema, _))| (name.clone(), schema.clone())).collect();
            json!({ "properties": properties, "required": required })
        })
    })
}

proptest! {
    #![proptest_config(redis_conformance_testing::seeded(256))]

    #[test]
    fn any_schema_gets_all_required_arguments_and_no_others(schema in schemas()) {
        let arguments = ToolInputSchema { root: &schema, kind: Postgres, purpose: ToolPurpose::Register }.arguments();
        prop_assert!(arguments.keys().all(|name| schema["properties"].get(name).is_some()));
        prop_assert!(schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str).all(|name| arguments.contains_key(name)));
        prop_assert!(!arguments.values().any(is_incomplete) || registration(Postgres, schema.clone()).is_err());
    }
}
