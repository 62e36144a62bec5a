//! Reads a Flux `HelmRelease` or `Kustomization`, and works out the chart or the folder that it
//! installs.
//!
//! The errors here are messages that say why a declaration cannot be rendered. They call the
//! declaration "it", because the report puts its name in front of them.

use super::{
    AppliedFolder, ChartSource, GitOpsTool, Installs, Release, ReleaseDeclaration, Remote,
    repository, source_ignore,
    values::{self, RENDER_YOURSELF_ADVICE, SetValue, ValuesSource},
    variables::Variables,
};
use crate::{
    LoadOptions, Object, Place,
    object::{
        files, json,
        json::{list, text},
        pointer,
    },
    render::{overlay::KustomizeOverlay, secrets::STAND_IN_PASSWORD},
};
use redis_conformance_base::{
    products::mentions_redis,
    redact::names::{SecretKind, names_secret_of_kind},
    text,
    trust::Trust,
};
use serde_json::Value;
use std::{collections::BTreeSet, path::PathBuf};

/// Reads a `HelmRelease`. The objects that it refers to are searched in `set`, and then in the
/// repository.
pub(super) fn read(
    helm_release: &Object,
    set: &[Object],
    options: &LoadOptions,
) -> ReleaseDeclaration {
    let mut reader = HelmReleaseReader { helm_release, set, referred_files: Vec::new(), options };
    let installs = reader.read_release().map(Installs::Chart);

    let mut declaration = declare(helm_release, installs, &options.trust);
    declaration.referred_paths.append(&mut reader.referred_files);
    declaration
}

/// Reads a Flux `Kustomization`. The objects that it refers to are searched in `sets`, and then in
/// the repository. `None` if the object is only a part of a Kustomization, as in a patch.
pub(super) fn read_kustomization(
    kustomization: &Object,
    sets: &[&[Object]],
    options: &LoadOptions,
) -> Option<ReleaseDeclaration> {
    if kustomization.at("/spec/path").is_none() && kustomization.at("/spec/sourceRef").is_none() {
        return None;
    }

    let mut reader =
        FluxKustomizationReader { kustomization, sets, referred_files: Vec::new(), options };
    let path = reader.path_in_tree();
    let installs = path.clone().and_then(|path| reader.read_folder(path)).map(Installs::Manifests);
    let mut declaration = declare(kustomization, installs, &options.trust);

    // `declare` has guessed the folder from `spec.path` alone. Replace that with the checked path,
    // or with nothing if the path is not in this repository.
    declaration.folders.clear();
    if let Ok(path) = path {
        // Without a kustomization, the `.sourceignore` files decide which files are applied.
        if files::kustomization_in(&path, options.root()).is_none() {
            declaration.referred_paths.extend(source_ignore::files_above(&path, options.root()));
        }
        declaration.folders.push(path);
    }
    declaration.referred_paths.append(&mut reader.referred_files);

    let spec = &kustomization.json["spec"];
    declaration.suggests_redis |=
        ["patches", "images"].iter().any(|field| mentions_redis(&spec[field].to_string()));
    Some(declaration)
}

/// Creates the declaration for a Flux object. `installs` is its chart or folder, or the reason why
/// that is unknown.
fn declare(
    object: &Object,
    installs: Result<Installs, String>,
    trust: &Trust,
) -> ReleaseDeclaration {
    ReleaseDeclaration::new(object.kind(), object.name(), object, "/spec", installs, trust)
}

/// Finds the object that a reference in `from` names. Its namespace defaults to that of `from`.
fn find_referred(
    reference: &Value,
    from: &Object,
    sets: &[&[Object]],
    options: &LoadOptions,
) -> Result<Option<Object>, String> {
    let kind = text(reference, "/kind");
    let namespace = reference["namespace"].as_str().unwrap_or(from.namespace());
    let name = text(reference, "/name");
    repository::find_object(sets, from, kind, namespace, name, options)
}

/// Reads one Flux `Kustomization`, and records the files that this takes.
struct FluxKustomizationReader<'o> {
    kustomization: &'o Object,
    sets: &'o [&'o [Object]],
    /// The files of the referred objects that were found so far.
    referred_files: Vec<PathBuf>,
    options: &'o LoadOptions,
}

impl FluxKustomizationReader<'_> {
    /// Returns the folder of the working tree that `spec.path` names.
    fn path_in_tree(&self) -> Result<PathBuf, String> {
        let kustomization = self.kustomization;
        let trust = &self.options.trust;
        if kustomization.str_at("/spec/sourceRef/kind") == Some("ExternalArtifact") {
            return Err(format!(
                "its source is an ExternalArtifact, which is not assembled here; {RENDER_YOURSELF_ADVICE}"
            ));
        }

        // `path: ./` exists in every repository, so it may well mean another one. It counts as ours
        // if the source is `flux-system`, as `flux bootstrap` names this repository, or if our root
        // has a kustomization.
        let spec_path = text(&kustomization.json, "/spec/path");
        let is_root = spec_path.trim_matches(['.', '/']).is_empty();
        let is_bootstrapped = kustomization.str_at("/spec/sourceRef/name") == Some("flux-system");
        let may_be_another_root = is_root && !is_bootstrapped;

        if let Some(path) =
            repository::resolve_path(&kustomization.place.file, spec_path, trust.root())
            && (!may_be_another_root || files::kustomization_in(&path, trust.root()).is_some())
        {
            return values::checked_path(path, trust);
        }
        Err(format!(
            "its path `{spec_path}` is not in this repository; correct it, or test it where it is"
        ))
    }

    fn read_folder(&mut self, path: PathBuf) -> Result<AppliedFolder, String> {
        let kustomization = self.kustomization;
        let spec = &kustomization.json["spec"];

        // The search fails if, say, the clusters `staging` and `prod` each have a source of this
        // name. That error is ignored, and the source is assumed to follow a branch.
        if spec["sourceRef"]["kind"] == "GitRepository"
            && let Ok(Some(git_repository)) = self.find_and_record(&spec["sourceRef"])
        {
            check_revision(&git_repository)?;
        }

        let variables = self.read_variables(spec);
        let mut folder = AppliedFolder {
            path,
            namespace: spec["targetNamespace"].as_str().map(str::to_owned),
            tool: GitOpsTool::Flux,
            overlay: KustomizeOverlay::from_flux(kustomization, "/spec"),
            variables,
            trust: self.options.trust.clone(),
        };
        if spec["ignoreMissingComponents"] == true {
            folder.drop_missing_components();
        }
        Ok(folder)
    }

    /// Collects the variables of `postBuild`.
    fn read_variables(&mut self, spec: &Value) -> Variables {
        let mut variables = Variables::default();
        for reference in list(spec, "/postBuild/substituteFrom") {
            match self.find_and_record(reference) {
                Ok(Some(source)) => variables.add_source(&source),
                Ok(None) if reference["optional"] == true => {}
                Ok(None) => variables.add_unreadable_source(missing_message(reference)),
                Err(reason) => variables.add_unreadable_source(reason),
            }
        }

        variables.is_always_used = spec["postBuild"]["substituteStrategy"] == "Always";
        for (name, value) in json::map(spec, "/postBuild/substitute") {
            variables.set(name, value);
        }
        variables
    }

    /// Finds a referred object, and records every file that one of its fields comes from.
    fn find_and_record(&mut self, reference: &Value) -> Result<Option<Object>, String> {
        let object = find_referred(reference, self.kustomization, self.sets, self.options)?;
        if let Some(object) = &object {
            let files: BTreeSet<PathBuf> =
                object.all_places().map(|place| place.file.to_path_buf()).collect();
            self.referred_files.extend(files);
        }
        Ok(object)
    }
}

/// Fails if a `GitRepository` is pinned to a revision that cannot be the working tree.
fn check_revision(git_repository: &Object) -> Result<(), String> {
    let reference = &git_repository.json["spec"]["ref"];
    for pin in ["tag", "semver", "commit"] {
        repository::check_revision(text(&reference[pin], ""))?;
    }
    Ok(())
}

/// Reads one `HelmRelease`, and records the files that this takes.
struct HelmReleaseReader<'o> {
    helm_release: &'o Object,
    set: &'o [Object],
    /// The files of the referred objects that were found so far.
    referred_files: Vec<PathBuf>,
    options: &'o LoadOptions,
}

impl HelmReleaseReader<'_> {
    fn read_release(&mut self) -> Result<Release, String> {
        let object = self.helm_release;
        // `chartRef` names a HelmChart or an OCIRepository. Without it, the chart is written
        // inline.
        let mut release = match object.at("/spec/chartRef") {
            Some(reference) if reference["kind"] == "HelmChart" => {
                let chart = self.require(reference)?;
                self.read_chart_spec(&chart.json["spec"])?
            }
            Some(reference) => {
                let oci_repository = self.require(reference)?;
                Release::new(ChartSource::Remote(oci_chart(&oci_repository)))
            }
            None => self.read_chart_spec(&object.json["spec"]["chart"]["spec"])?,
        };

        let target_namespace = object.str_at("/spec/targetNamespace");
        release.name = Some(match (object.str_at("/spec/releaseName"), target_namespace) {
            (Some(name), _) => name.to_owned(),
            (None, Some(namespace)) => format!("{namespace}-{}", object.name()),
            (None, None) => object.name().to_owned(),
        });
        release.namespace =
            target_namespace.or(object.str_at("/metadata/namespace")).map(str::to_owned);

        for reference in list(&object.json, "/spec/valuesFrom") {
            self.add_values_from(reference, &mut release)?;
        }
        release.values.extend(values::inline(object, "/spec/values")?);

        release.post_renderers = object
            .items_at("/spec/postRenderers")
            .map(|(json_pointer, _)| {
                KustomizeOverlay::from_flux(object, &format!("{json_pointer}/kustomize"))
            })
            .filter(|overlay| !overlay.is_empty())
            .collect();
        Ok(release)
    }

    /// Finds a referred object, and records its file.
    fn find_and_record(&mut self, reference: &Value) -> Result<Option<Object>, String> {
        let object = find_referred(reference, self.helm_release, &[self.set], self.options)?;
        if let Some(object) = &object {
            self.referred_files.push(object.place.file.to_path_buf());
        }
        Ok(object)
    }

    /// Like [`Self::find_and_record`], but a missing object is an error.
    fn require(&mut self, reference: &Value) -> Result<Object, String> {
        self.find_and_record(reference)?.ok_or_else(|| missing_message(reference))
    }

    /// Reads the `spec` of a `HelmChart`, or of the `chart` in a `HelmRelease`.
    fn read_chart_spec(&mut self, spec: &Value) -> Result<Release, String> {
        let name = text(spec, "/chart");
        let reference = &spec["sourceRef"];
        let values_files: Vec<&str> =
            list(spec, "/valuesFiles").iter().filter_map(Value::as_str).collect();
        let replaces_defaults = !values_files.is_empty();

        match reference["kind"].as_str() {
            Some("HelmRepository") => {
                let helm_repository = self.require(reference)?;
                let remote = Remote {
                    repository: text(&helm_repository.json, "/spec/url").into(),
                    name: name.into(),
                    version: spec["version"].as_str().unwrap_or_default().into(),
                    plain_http: helm_repository.json["spec"]["insecure"] == true,
                };
                let values = values_files
                    .into_iter()
                    .map(|file| ValuesSource::InChart(file.into()))
                    .collect();
                Ok(Release {
                    values,
                    replaces_defaults,
                    ..Release::new(ChartSource::Remote(remote))
                })
            }
            Some("GitRepository") => {
                if let Some(git_repository) = self.find_and_record(reference)? {
                    check_revision(&git_repository)?;
                }
                let mut values = Vec::new();
                for file in values_files {
                    values.push(ValuesSource::File(self.path_in_tree(file)?));
                }
                let source = ChartSource::Local(self.path_in_tree(name)?);
                Ok(Release { values, replaces_defaults, ..Release::new(source) })
            }
            _ => Err(format!(
                "its chart has no HelmRepository, OCIRepository or GitRepository as its source; \
                 {RENDER_YOURSELF_ADVICE}"
            )),
        }
    }

    /// Finds a path that is relative to the root of the repository.
    fn path_in_tree(&self, spec_path: &str) -> Result<PathBuf, String> {
        let path =
            repository::resolve_path(&self.helm_release.place.file, spec_path, self.options.root())
                .ok_or_else(|| {
                    format!("{spec_path} is not in this repository; test the chart where it is")
                })?;
        values::checked_path(path, &self.options.trust)
    }

    /// Adds the values that one entry of `valuesFrom` gives to a release. With a `targetPath`, the
    /// entry is the one value at that path. Without one, it is a whole values file.
    fn add_values_from(&mut self, reference: &Value, release: &mut Release) -> Result<(), String> {
        let key = reference["valuesKey"].as_str().unwrap_or("values.yaml");
        let target_path = reference["targetPath"].as_str();
        let entry =
            self.find_and_record(reference)?.and_then(|object| ValuesEntry::read(&object, key));

        match (entry, target_path) {
            (Some(entry), Some(target_path)) => {
                release.set.push(entry.into_set(target_path, reference["literal"] == true));
            }
            (Some(entry), None) => release.values.push(entry.into_values()?),
            // The Secret is missing, but a made-up password is good enough for a test.
            (None, Some(target_path)) if is_password_path(target_path) => {
                release.set.push(SetValue {
                    text: format!("{target_path}={STAND_IN_PASSWORD}"),
                    is_string: true,
                    place: None,
                });
            }
            // An optional object may be absent. If it is found, but its entry is missing or
            // encrypted, that is still an error.
            (None, _)
                if reference["optional"] == true && self.find_and_record(reference)?.is_none() =>
            {
                release.lacks_values_source = true;
            }
            (None, _) => return Err(missing_message(reference)),
        }
        Ok(())
    }
}

/// The entry of a ConfigMap or a Secret that `valuesFrom` names.
struct ValuesEntry {
    content: String,
    place: Place,
    /// Whether the file has the content as base64.
    is_encoded: bool,
}

impl ValuesEntry {
    /// `None` if the key is missing, or its content is not text or is encrypted with SOPS.
    fn read(object: &Object, key: &str) -> Option<Self> {
        let candidates = ["/stringData", "/data"].map(|field| pointer::join(field, key));
        let json_pointer =
            candidates.into_iter().find(|json_pointer| object.at(json_pointer).is_some())?;
        let value = object.at(&json_pointer)?;

        // In a Secret that SOPS has encrypted, `data` holds `ENC[…]` and not base64.
        let is_encoded = object.kind() == "Secret"
            && json_pointer.starts_with("/data")
            && object.at("/sops").is_none();
        let content = if is_encoded {
            text::decode(&json::bytes(value)?).ok()?
        } else {
            value.as_str()?.to_owned()
        };
        if content.starts_with("ENC[") {
            return None;
        }
        Some(Self { content, place: object.place_of(&json_pointer), is_encoded })
    }

    /// Parses the content as a values file.
    fn into_values(self) -> Result<ValuesSource, String> {
        let parsed = values::parse(&self.content, &self.place)?;
        // Decoded values have no lines of their own in the file.
        let object = if self.is_encoded { Object::made(parsed.json, self.place) } else { parsed };
        Ok(ValuesSource::Inline(object))
    }

    /// Turns the content into a `--set` argument. A literal or quoted content is a string, whatever
    /// it looks like.
    fn into_set(self, target_path: &str, is_literal: bool) -> SetValue {
        const QUOTES: [char; 2] = ['"', '\''];
        let content = self.content;
        let is_quoted =
            QUOTES.iter().any(|quote| content.starts_with(*quote) && content.ends_with(*quote));

        let value = if is_literal {
            escape_for_set(&content)
        } else if is_quoted {
            content.trim_matches(QUOTES).to_owned()
        } else {
            content
        };
        SetValue {
            text: format!("{target_path}={value}"),
            is_string: is_literal || is_quoted,
            place: Some(self.place),
        }
    }
}

/// Escapes the characters that have a meaning in the value of Helm's `--set`.
fn escape_for_set(value: &str) -> String {
    let mut escaped = String::new();
    for letter in value.chars() {
        if r"\,[]{}".contains(letter) {
            escaped.push('\\');
        }
        escaped.push(letter);
    }
    escaped
}

/// Whether the last key of a path such as `auth.password` names a password.
fn is_password_path(target_path: &str) -> bool {
    let last_key = target_path.rsplit('.').next().unwrap_or_default();
    names_secret_of_kind(last_key, &[SecretKind::Password])
}

fn missing_message(reference: &Value) -> String {
    let kind = text(reference, "/kind");
    let name = text(reference, "/name");
    format!("it needs {kind} {name}, which is missing or encrypted; supply it by --with FILE")
}

/// Returns the chart that an `OCIRepository` names.
fn oci_chart(oci_repository: &Object) -> Remote {
    let spec = &oci_repository.json["spec"];
    let url = text(spec, "/url");
    let reference = match spec["ref"]["digest"].as_str() {
        Some(digest) => format!("{url}@{digest}"),
        None => url.to_owned(),
    };
    let version = match spec["ref"]["semver"].as_str().or(spec["ref"]["tag"].as_str()) {
        // An empty version means the newest.
        Some("latest") | None => "",
        Some(version) => version,
    };
    Remote { plain_http: spec["insecure"] == true, ..Remote::from_reference(&reference, version) }
}
