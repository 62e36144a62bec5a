//! Reads a Flux `HelmRelease` or `Kustomization`.

use super::{
    Declared, Folder, Installs, Release, Remote, Source, Tool, repository, source_ignore,
    values::{self, RENDER_IT, Set, Values},
    variables::Variables,
};
use crate::{
    base::{
        products::mentions_redis,
        redact::names::{Kind, holds},
        trust::Trust,
    },
    manifest::{
        LoadOptions, Object,
        object::{
            files, json,
            json::{list, text},
            pointer,
        },
        render::{overlay::Overlay, secrets::STAND_IN_PASSWORD},
    },
};
use serde_json::Value;
use std::{collections::BTreeSet, path::PathBuf};

struct Reader<'o> {
    release: &'o Object,
    set: &'o [Object],
    referred: Vec<PathBuf>,
    options: &'o LoadOptions,
}

pub(super) fn read(release: &Object, set: &[Object], options: &LoadOptions) -> Declared {
    let mut reader = Reader { release, set, referred: Vec::new(), options };
    let installs = reader.release().map(Installs::Chart);
    let mut declared =
        Declared::new(release.kind(), release.name(), release, "/spec", installs, &options.trust);
    declared.referred.append(&mut reader.referred);
    declared
}

/// `sets` are searched for what it refers to, before the repository. `None` for a part of one, as
/// in a patch.
pub(super) fn read_kustomization(
    own: &Object,
    sets: &[&[Object]],
    options: &LoadOptions,
) -> Option<Declared> {
    own.at("/spec/path").or(own.at("/spec/sourceRef"))?;
    let mut referred = Vec::new();
    let mut find = |reference: &Value| {
        let namespace = reference["namespace"].as_str().unwrap_or(own.namespace());
        let found = repository::object(
            sets,
            own,
            text(reference, "/kind"),
            namespace,
            text(reference, "/name"),
            options,
        )?;
        let places = found.iter().flat_map(|object| object.places.values().chain([&object.place]));
        referred.extend(places.map(|place| place.file.to_path_buf()).collect::<BTreeSet<_>>());
        Ok(found)
    };
    let path = path_in_tree(own, &options.trust);
    let installs = path
        .clone()
        .and_then(|path| folder(own, path, &options.trust, &mut find))
        .map(Installs::Manifests);
    let mut declared =
        Declared::new(own.kind(), own.name(), own, "/spec", installs, &options.trust);
    let plain = path.iter().filter(|path| files::kustomization_in(path, options.root()).is_none());
    declared
        .referred
        .extend(plain.flat_map(|path| source_ignore::files_above(path, options.root())));
    declared.folders = path.into_iter().collect();
    declared.referred.append(&mut referred);
    declared.suggests_redis |= ["patches", "images"]
        .iter()
        .any(|field| mentions_redis(&own.json["spec"][field].to_string()));
    Some(declared)
}

fn path_in_tree(own: &Object, trust: &Trust) -> Result<PathBuf, String> {
    let name = text(&own.json, "/spec/path");
    if own.str_at("/spec/sourceRef/kind") == Some("ExternalArtifact") {
        return Err(format!(
            "its source is an ExternalArtifact, which is not assembled here; {RENDER_IT}"
        ));
    }
    // Every source has a root. `flux bootstrap` calls this repository `flux-system`.
    let is_meant = |path: &PathBuf| {
        !name.trim_matches(['.', '/']).is_empty()
            || own.str_at("/spec/sourceRef/name") == Some("flux-system")
            || files::kustomization_in(path, trust.root()).is_some()
    };
    let path = repository::path(&own.place.file, name, trust.root()).filter(is_meant);
    values::admitted(
        path.ok_or_else(|| {
            format!(
                "its path `{name}` is not in this repository; correct it, or test it where it is"
            )
        })?,
        trust,
    )
}

fn folder(
    own: &Object,
    path: PathBuf,
    trust: &Trust,
    find: &mut impl FnMut(&Value) -> Result<Option<Object>, String>,
) -> Result<Folder, String> {
    let (spec, mut variables) = (&own.json["spec"], Variables::default());
    // Each of several clusters may have a source of this name. They are then taken to follow a
    // branch.
    if spec["sourceRef"]["kind"] == "GitRepository"
        && let Ok(Some(git)) = find(&spec["sourceRef"])
    {
        check_revision(&git)?;
    }
    for reference in list(spec, "/postBuild/substituteFrom") {
        match find(reference) {
            Ok(Some(source)) => variables.add_source(&source),
            Ok(None) if reference["optional"] == true => {}
            Ok(None) => variables.add_unreadable_source(missing(reference)),
            Err(reason) => variables.add_unreadable_source(reason),
        }
    }
    variables.is_always_used = spec["postBuild"]["substituteStrategy"] == "Always";
    json::map(spec, "/postBuild/substitute")
        .iter()
        .for_each(|(name, value)| variables.set(name, value));
    let namespace = spec["targetNamespace"].as_str().map(str::to_owned);
    let mut folder = Folder {
        path,
        namespace,
        tool: Tool::Flux,
        overlay: Overlay::of_flux(own, "/spec"),
        variables,
        trust: trust.clone(),
    };
    if spec["ignoreMissingComponents"] == true {
        folder.drop_missing_components();
    }
    Ok(folder)
}

fn check_revision(git: &Object) -> Result<(), String> {
    ["tag", "semver", "commit"]
        .iter()
        .try_for_each(|pin| repository::check_revision(text(&git.json["spec"]["ref"][pin], "")))
}

impl Reader<'_> {
    fn release(&mut self) -> Result<Release, String> {
        let own = self.release;
        let mut release = match own.at("/spec/chartRef") {
            Some(reference) if reference["kind"] == "HelmChart" => {
                let chart = self.required(reference)?;
                self.chart(&chart.json["spec"])?
            }
            Some(reference) => {
                Release::of(Source::Remote(of_oci_repository(&self.required(reference)?)))
            }
            None => self.chart(&own.json["spec"]["chart"]["spec"])?,
        };
        let target = own.str_at("/spec/targetNamespace");
        let name = target
            .map_or_else(|| own.name().to_owned(), |target| format!("{target}-{}", own.name()));
        release.name = Some(own.str_at("/spec/releaseName").map_or(name, str::to_owned));
        release.namespace = target.or(own.str_at("/metadata/namespace")).map(str::to_owned);
        for reference in list(&own.json, "/spec/valuesFrom") {
            self.values_from(reference, &mut release)?;
        }
        release.values.extend(values::inline(own, "/spec/values")?);
        let overlays = own
            .items_at("/spec/postRenderers")
            .map(|(at, _)| Overlay::of_flux(own, &format!("{at}/kustomize")));
        release.post_renderers = overlays.filter(|overlay| !overlay.is_empty()).collect();
        Ok(release)
    }

    fn find(&mut self, reference: &Value) -> Result<Option<Object>, String> {
        let namespace = reference["namespace"].as_str().unwrap_or(self.release.namespace());
        let found = repository::object(
            &[self.set],
            self.release,
            text(reference, "/kind"),
            namespace,
            text(reference, "/name"),
            self.options,
        )?;
        self.referred.extend(found.iter().map(|object| object.place.file.to_path_buf()));
        Ok(found)
    }

    fn required(&mut self, reference: &Value) -> Result<Object, String> {
        self.find(reference)?.ok_or_else(|| missing(reference))
    }

    fn chart(&mut self, spec: &Value) -> Result<Release, String> {
        let (name, reference) = (text(spec, "/chart"), &spec["sourceRef"]);
        let files = list(spec, "/valuesFiles").iter().filter_map(Value::as_str);
        let replaces_defaults = files.clone().next().is_some();
        if reference["kind"] == "HelmRepository" {
            let found = self.required(reference)?;
            let version = spec["version"].as_str().unwrap_or_default().into();
            let (repository, plain_http) =
                (text(&found.json, "/spec/url").into(), found.json["spec"]["insecure"] == true);
            let source =
                Source::Remote(Remote { repository, name: name.into(), version, plain_http });
            return Ok(Release {
                values: files.map(|file| Values::OfChart(file.into())).collect(),
                replaces_defaults,
                ..Release::of(source)
            });
        } else if reference["kind"] != "GitRepository" {
            return Err(format!(
                "its chart has no HelmRepository, OCIRepository or GitRepository as its source; \
                 {RENDER_IT}"
            ));
        }
        self.find(reference)?.iter().try_for_each(check_revision)?;
        let in_tree = |name: &str| {
            let path = repository::path(&self.release.place.file, name, self.options.root());
            values::admitted(
                path.ok_or_else(|| {
                    format!("{name} is not in this repository; test the chart where it is")
                })?,
                &self.options.trust,
            )
        };
        let values = files.map(|file| in_tree(file).map(Values::File)).collect::<Result<_, _>>()?;
        Ok(Release { values, replaces_defaults, ..Release::of(Source::Local(in_tree(name)?)) })
    }

    fn values_from(&mut self, reference: &Value, release: &mut Release) -> Result<(), String> {
        let (key, target) = (
            reference["valuesKey"].as_str().unwrap_or("values.yaml"),
            reference["targetPath"].as_str(),
        );
        let found = self.find(reference)?.and_then(|object| {
            let at = ["/stringData", "/data"]
                .map(|field| pointer::join(field, key))
                .into_iter()
                .find(|at| object.at(at).is_some())?;
            let field = object.at(&at)?;
            let is_encoded = object.kind() == "Secret"
                && at.starts_with("/data")
                && object.at("/sops").is_none();
            let content = if is_encoded {
                String::from_utf8(json::bytes(field)?).ok()?
            } else {
                field.as_str()?.to_owned()
            };
            Some((content, object.place_of(&at), is_encoded))
        });
        let found = found.filter(|(content, ..)| !content.starts_with("ENC["));
        match (found, target) {
            (Some((content, place, _)), Some(target)) => {
                let (value, is_string) = target_value(&content, reference["literal"] == true);
                release.set.push(Set {
                    text: format!("{target}={value}"),
                    is_string,
                    place: Some(place),
                });
            }
            (Some((content, place, is_encoded)), None) => {
                let parsed = values::parse(&content, &place)?;
                release.values.push(Values::Inline(if is_encoded {
                    Object::made(parsed.json, place)
                } else {
                    parsed
                }));
            }
            // Any password does for a test.
            (None, Some(target))
                if holds(target.rsplit('.').next().unwrap_or_default(), &[Kind::Password]) =>
            {
                release.set.push(Set {
                    text: format!("{target}={STAND_IN_PASSWORD}"),
                    is_string: true,
                    place: None,
                });
            }
            (None, _) if reference["optional"] == true && self.find(reference)?.is_none() => {
                release.may_get_more = true;
            }
            (None, _) => return Err(missing(reference)),
        }
        Ok(())
    }
}

/// The value for a `targetPath` in the syntax of `--set`, and whether it is a text whatever it
/// looks like.
fn target_value(content: &str, is_literal: bool) -> (String, bool) {
    const QUOTES: [char; 2] = ['"', '\''];
    if is_literal {
        let escaped = content.chars().flat_map(|letter| {
            r"\,[]{}".contains(letter).then_some('\\').into_iter().chain([letter])
        });
        return (escaped.collect(), true);
    }
    let is_quoted =
        QUOTES.iter().any(|quote| content.starts_with(*quote) && content.ends_with(*quote));
    ((if is_quoted { content.trim_matches(QUOTES) } else { content }).to_owned(), is_quoted)
}

fn missing(reference: &Value) -> String {
    let (kind, name) = (text(reference, "/kind"), text(reference, "/name"));
    format!("it needs {kind} {name}, which is missing or encrypted; supply it by --with FILE")
}

fn of_oci_repository(repository: &Object) -> Remote {
    let spec = &repository.json["spec"];
    let url = spec["ref"]["digest"].as_str().map_or_else(
        || text(spec, "/url").into(),
        |digest| format!("{}@{digest}", text(spec, "/url")),
    );
    let version = spec["ref"]["semver"]
        .as_str()
        .or(spec["ref"]["tag"].as_str())
        .filter(|tag| *tag != "latest");
    Remote { plain_http: spec["insecure"] == true, ..Remote::at(&url, version.unwrap_or_default()) }
}
