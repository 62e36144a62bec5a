//! Checks whether a stand-in may decide what a Redis or Sentinel server does.
//!
//! A stand-in is a marker if it is a text that can be found again in the rendered objects.
//!
//! A stand-in may decide what a server does if its text appears in a setting of the server. It also
//! may if a template that renders the server uses it in a way that leaves no trace in the output,
//! such as in a comparison. An action is the template code between `{{` and `}}`.

use super::{
    ValueStandIn,
    actions::{self, TemplateAction},
    in_top_chart, last_key, texts_by_pointer,
};
use crate::{
    Container, ManifestSet, Object, ObjectIndex, Roles, Workload, object::pointer,
    render::release::chart::Chart,
};
use redis_conformance_base::products::mentions_redis;
use std::collections::{BTreeMap, BTreeSet};

/// Template functions whose result depends on a value but does not show it.
const OPAQUE_FUNCTIONS: [&str; 26] = [
    "eq",
    "ne",
    "lt",
    "le",
    "gt",
    "ge",
    "has",
    "hasKey",
    "contains",
    "hasPrefix",
    "hasSuffix",
    "regexMatch",
    "semverCompare",
    "ternary",
    "int",
    "int64",
    "float64",
    "atoi",
    "add",
    "sub",
    "mul",
    "div",
    "index",
    "get",
    "upper",
    "regexFind",
];

/// Everything in a rendered chart that decides what its servers do.
pub(super) struct ServerInputs<'c> {
    /// The texts that configure the servers or decide which pods reach them.
    settings: Vec<String>,
    /// The templates of the objects that the servers depend on, except Secrets.
    templates: Vec<ServerTemplate>,
    secret_templates: Vec<ServerTemplate>,
    /// The actions of each `define` in the chart, by its name.
    helpers: BTreeMap<&'c str, Vec<TemplateAction<'c>>>,
}

struct ServerTemplate {
    /// The JSON pointer to the values of the template's chart or subchart.
    values_prefix: String,
    text: String,
}

impl<'c> ServerInputs<'c> {
    pub(super) fn collect(set: &ManifestSet, roles: &Roles, chart: &'c Chart) -> Self {
        let index = ObjectIndex::new(set);
        let (secrets, others): (Vec<&Object>, Vec<&Object>) =
            index.relevant(roles).partition(|object| object.kind() == "Secret");

        let mut settings: Vec<String> = Vec::new();
        for object in &others {
            settings.extend(server_settings(object, &index, roles));
        }
        settings.extend(address_settings(set));

        let mut helpers = BTreeMap::<&str, Vec<TemplateAction<'c>>>::new();
        for action in chart.templates().into_iter().flat_map(actions::parse) {
            if let Some(name) = action.helper {
                helpers.entry(name).or_default().push(action);
            }
        }

        Self {
            settings,
            templates: templates_of(&others, chart),
            secret_templates: templates_of(&secrets, chart),
            helpers,
        }
    }

    /// Whether the servers may behave differently with the real value than with this stand-in.
    pub(super) fn depend_on(&self, stand_in: &ValueStandIn) -> bool {
        if self.settings.iter().any(|text| stand_in.appears_in(text)) {
            return true;
        }
        if self.templates.iter().any(|template| self.template_depends_on(template, stand_in)) {
            return true;
        }

        // A Secret may hold the server's config file. A marker in it was found above, among the
        // settings. A stand-in such as the number 1 cannot be found again, so for it the template
        // is searched.
        let mut secret_templates = self.secret_templates.iter();
        !stand_in.is_marker
            && secret_templates.any(|template| self.template_depends_on(template, stand_in))
    }

    /// Whether an action of a template, or of a helper that it calls, depends on the stand-in.
    fn template_depends_on(&self, template: &ServerTemplate, stand_in: &ValueStandIn) -> bool {
        let own_actions = actions::parse(&template.text);
        let mut pending: Vec<&TemplateAction<'_>> = own_actions.iter().collect();
        let mut visited = BTreeSet::new();

        while let Some(action) = pending.pop() {
            if action_depends_on(action, &template.values_prefix, stand_in) {
                return true;
            }
            // Any string may be the name of a helper, as in `include "redis.config" .`.
            for name in action.strings() {
                if visited.insert(name)
                    && let Some(helper_actions) = self.helpers.get(name)
                {
                    pending.extend(helper_actions);
                }
            }
        }
        false
    }
}

fn templates_of(objects: &[&Object], chart: &Chart) -> Vec<ServerTemplate> {
    let files: BTreeSet<_> = objects.iter().map(|object| &object.place.file).collect();
    files
        .into_iter()
        .flat_map(|file| chart.template_at(file))
        .map(|(values_prefix, text)| ServerTemplate { values_prefix, text })
        .collect()
}

/// Whether an action may give another result for the real value, without showing the stand-in.
fn action_depends_on(
    action: &TemplateAction<'_>,
    values_prefix: &str,
    stand_in: &ValueStandIn,
) -> bool {
    let uses_stand_in = action.values.iter().any(|json_pointer| {
        usage_covers_stand_in(action, &in_top_chart(values_prefix, json_pointer), stand_in)
    });
    if !uses_stand_in {
        return false;
    }

    // A required text is set in every deployment, so `if .Values.host` gives the same result as in
    // production, and its text shows wherever it is printed. Only a function such as `eq` can hide
    // its effect. For any other stand-in, each use may change the result.
    let is_switch = last_key(&stand_in.pointer).to_lowercase().contains("enable");
    let is_required_text = stand_in.is_marker && stand_in.is_required && !is_switch;
    !is_required_text || action.calls(&OPAQUE_FUNCTIONS)
}

/// Whether an action that uses the value at `used_pointer` thereby uses the stand-in.
fn usage_covers_stand_in(
    action: &TemplateAction<'_>,
    used_pointer: &str,
    stand_in: &ValueStandIn,
) -> bool {
    let used_prefix = format!("{used_pointer}/");
    let uses_stand_in_or_part_of_it = used_prefix.starts_with(&format!("{}/", stand_in.pointer));
    if uses_stand_in_or_part_of_it {
        return true;
    }

    // `toYaml .Values.config` prints a stand-in for `config.port` too. A marker needs no such
    // guess, because it is found in the output.
    let is_in_used_map = stand_in.pointer.starts_with(&used_prefix);
    !stand_in.is_marker && is_in_used_map && action.calls(&["toYaml", "toJson", "range"])
}

/// Returns the texts by which an object decides what a server does. A ConfigMap or Secret counts
/// only as far as a server reads it.
fn server_settings(object: &Object, index: &ObjectIndex<'_>, roles: &Roles) -> Vec<String> {
    let containers = Workload::of(object).into_iter().flat_map(|workload| workload.containers());
    // An init container counts as a server, because it may write the server's configuration.
    let (servers, sidecars): (Vec<_>, Vec<_>) =
        containers.partition(|container| container.init || is_server(object, container, roles));

    let mut settings: Vec<String> = Vec::new();
    // A ConfigMap counts only through the files and variables that a server takes from it below.
    if object.kind() != "ConfigMap" {
        for (json_pointer, text) in texts_by_pointer(object) {
            if is_server_field(&json_pointer, &sidecars) {
                settings.push(text.to_owned());
            }
        }
    }
    for container in &servers {
        settings.extend(index.mounted_files(container).into_iter().map(|file| file.content));
    }

    // A variable counts if its name mentions Redis, or if one of the settings refers to it.
    let mut variable_values = Vec::new();
    for variable in servers.iter().flat_map(|container| index.environment(container)) {
        let name = variable.name.as_str();
        let is_read = mentions_redis(name) || settings.iter().any(|text| text.contains(name));
        if is_read && let Some(value) = variable.value {
            variable_values.push(value);
        }
    }
    settings.extend(variable_values);
    settings
}

fn is_server(workload: &Object, container: &Container<'_>, roles: &Roles) -> bool {
    roles.servers().any(|server| {
        server.id.workload == workload.key() && server.id.pointer == container.pointer
    })
}

/// Whether a field configures the server directly. Environment variables are handled separately.
fn is_server_field(json_pointer: &str, sidecars: &[Container<'_>]) -> bool {
    let is_variable_value = json_pointer.contains("/env/") && json_pointer.ends_with("/value");
    let is_of_sidecar =
        sidecars.iter().any(|sidecar| json_pointer.starts_with(&format!("{}/", sidecar.pointer)));
    !is_variable_value && !is_of_sidecar && !is_incidental(json_pointer)
}

/// Whether a field of a server's object only describes it, or names something outside the files.
fn is_incidental(json_pointer: &str) -> bool {
    const SECTIONS: [&str; 4] =
        ["/annotations/", "/labels/", "/nodeSelector/", "/imagePullSecrets/"];
    const REFERENCES: [&str; 7] = [
        "/claimName",
        "/secretName",
        "ClassName",
        "/serviceAccountName",
        "Ref/name",
        "/configMap/name",
        "/secret/name",
    ];

    SECTIONS.iter().any(|section| json_pointer.contains(section))
        || REFERENCES.iter().any(|suffix| json_pointer.ends_with(suffix))
}

/// Returns the texts that decide which pods reach a Redis: the namespaces, the names and specs of
/// the objects that may lead to it, and the labels that those objects select by.
fn address_settings(set: &ManifestSet) -> Vec<String> {
    let mut settings = Vec::new();
    let mut selected_labels = BTreeSet::new();

    let routes = set.objects.iter().filter(|object| may_lead_to_redis(object));
    for (json_pointer, text) in routes.flat_map(texts_by_pointer) {
        if json_pointer.starts_with("/spec/") || json_pointer == "/metadata/name" {
            settings.push(text.to_owned());
            if let Some(label) = selected_label(&json_pointer, text) {
                selected_labels.insert(label);
            }
        }
    }

    for (json_pointer, text) in set.objects.iter().flat_map(texts_by_pointer) {
        let label =
            json_pointer.split_once("/metadata/labels/").map(|(_, key)| pointer::unescape(key));
        let is_selected = label.is_some_and(|label| selected_labels.contains(&label));
        if json_pointer == "/metadata/namespace" || is_selected {
            settings.push(text.to_owned());
        }
    }
    settings
}

fn may_lead_to_redis(object: &Object) -> bool {
    match object.kind() {
        "NetworkPolicy" => true,
        "Service" => {
            let text = object.json.to_string();
            mentions_redis(&text) || text.contains("6379")
        }
        _ => false,
    }
}

/// Returns the name of the label that a field of a selector is about. `None` for other fields.
fn selected_label(json_pointer: &str, text: &str) -> Option<String> {
    if !json_pointer.to_lowercase().contains("selector") {
        return None;
    }

    // In `matchExpressions`, the label is named by the value of `key`.
    if json_pointer.ends_with("/key") {
        Some(text.to_owned())
    } else {
        Some(pointer::unescape(last_key(json_pointer)))
    }
}
