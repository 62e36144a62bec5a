//! Reads a Flux `HelmRelease`.

use super::{
    Declared, Folder, Installs, Release, Remote, Source, repository,
    values::{self, RENDER_IT, Set, Values},
};
use crate::manifest::{
    Object,
    concern::mentions_redis,
    files,
    json::{self, list, text},
    pointer,
};
use serde_json::Value;
use std::path::{Path, PathBuf};

struct Reader<'o> {
    release: &'o Object,
    set: &'o [Object],
    referred: Vec<PathBuf>,
}

pub(super) fn read(release: &Object, set: &[Object]) -> Declared {
    let mut reader = Reader { release, set, referred: Vec::new() };
    let installs = reader.release().map(Installs::Chart);
    let mut declared = Declared::new(release.kind(), release.name(), release, "/spec", installs);
    declared.referred.append(&mut reader.referred);
    declared
}

/// A Flux `Kustomization` with a path in this tree. Its patches and variables are not applied, so it is untested if they may change what a
/// Redis keeps.
pub(super) fn read_kustomization(kustomization: &Object, leads_to_redis: fn(&Path) -> bool) -> Option<Declared> {
    let spec = &kustomization.json["spec"];
    let changes = format!("{}{}", spec["patches"], spec["postBuild"]["substitute"]).to_lowercase();
    let path = repository::path(&kustomization.place.file, text(spec, "/path"));
    let is_about_data = ["persist", "append", "volume", "storage"].iter().any(|word| changes.contains(word));
    let declared = |installs| Declared::new(kustomization.kind(), kustomization.name(), kustomization, "/spec", installs);
    let components =
        list(spec, "/components").iter().filter_map(Value::as_str).filter_map(|way| Some(files::normal(&path.as_ref()?.join(way))));
    let components: Vec<_> = components.filter(|component| crate::trust::is_inside(component)).collect();
    let renames = ["namePrefix", "nameSuffix"].iter().any(|field| !spec[field].is_null());
    let may_change = is_about_data || renames || !components.is_empty() || mentions_redis(&spec["images"].to_string());
    if is_about_data && mentions_redis(&changes) || may_change && path.iter().chain(&components).any(|path| leads_to_redis(path)) {
        let reason = "its patches, components, images, name changes and variables are not applied here; test the output of `flux build kustomization`";
        let mut declared = declared(Err(reason.into()));
        declared.referred.extend(components);
        declared.suggests_redis = true;
        return Some(declared);
    }
    let path = values::admitted(path.filter(|_| matches!(text(spec, "/sourceRef/kind"), "GitRepository" | ""))?);
    let namespace = spec["targetNamespace"].as_str().map(str::to_owned);
    Some(declared(path.map(|path| Installs::Manifests(Folder { path, namespace, directory: None, moves_all: true }))))
}

impl Reader<'_> {
    fn release(&mut self) -> Result<Release, String> {
        let own = self.release;
        if !list(&own.json, "/spec/postRenderers").is_empty() {
            return Err(format!("its postRenderers are not applied here; {RENDER_IT}"));
        }
        let mut release = match own.at("/spec/chartRef") {
            Some(reference) if reference["kind"] == "HelmChart" => {
                let chart = self.required(reference)?;
                self.chart(&chart.json["spec"])?
            }
            Some(reference) => Release::of(Source::Remote(of_oci_repository(&self.required(reference)?))),
            None => self.chart(&own.json["spec"]["chart"]["spec"])?,
        };
        let target = own.str_at("/spec/targetNamespace");
        let name = target.map_or_else(|| own.name().to_owned(), |target| format!("{target}-{}", own.name()));
        release.name = Some(own.str_at("/spec/releaseName").map_or(name, str::to_owned));
        release.namespace = target.or(own.str_at("/metadata/namespace")).map(str::to_owned);
        for reference in list(&own.json, "/spec/valuesFrom") {
            self.values_from(reference, &mut release)?;
        }
        release.values.extend(values::inline(own, "/spec/values")?);
        Ok(release)
    }

    fn find(&mut self, reference: &Value) -> Result<Option<Object>, String> {
        let namespace = reference["namespace"].as_str().unwrap_or(self.release.namespace());
        let found = repository::object(self.set, self.release, text(reference, "/kind"), namespace, text(reference, "/name"))?;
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
            let (repository, plain_http) = (text(&found.json, "/spec/url").into(), found.json["spec"]["insecure"] == true);
            let source = Source::Remote(Remote { repository, name: name.into(), version, plain_http });
            return Ok(Release {
                values: files.map(|file| Values::OfChart(file.into())).collect(),
                replaces_defaults,
                ..Release::of(source)
            });
        } else if reference["kind"] != "GitRepository" {
            return Err(format!("its chart has no HelmRepository, OCIRepository or GitRepository as its source; {RENDER_IT}"));
        }
        if let Some(git) = self.find(reference)? {
            ["tag", "semver", "commit"].iter().try_for_each(|pin| repository::check_revision(text(&git.json["spec"]["ref"][pin], "")))?;
        }
        let in_tree = |name: &str| {
            let path = repository::path(&self.release.place.file, name);
            values::admitted(path.ok_or_else(|| format!("{name} is not in this repository; test the chart where it is"))?)
        };
        let values = files.map(|file| in_tree(file).map(Values::File)).collect::<Result<_, _>>()?;
        Ok(Release { values, replaces_defaults, ..Release::of(Source::Local(in_tree(name)?)) })
    }

    fn values_from(&mut self, reference: &Value, release: &mut Release) -> Result<(), String> {
        let (key, target) = (reference["valuesKey"].as_str().unwrap_or("values.yaml"), reference["targetPath"].as_str());
        let found = self.find(reference)?.and_then(|object| {
            let at = ["/stringData", "/data"].map(|field| pointer::join(field, key)).into_iter().find(|at| object.at(at).is_some())?;
            let field = object.at(&at)?;
            let is_encoded = object.kind() == "Secret" && at.starts_with("/data") && object.at("/sops").is_none();
            let content = if is_encoded { String::from_utf8(json::bytes(field)?).ok()? } else { field.as_str()?.to_owned() };
            Some((content, object.place_of(&at), is_encoded))
        });
        let found = found.filter(|(content, ..)| !content.starts_with("ENC["));
        match (found, target) {
            (Some((content, place, _)), Some(target)) => {
                release.set.push(Set { text: format!("{target}={content}"), is_string: false, place: Some(place) });
            }
            (Some((content, place, is_encoded)), None) => {
                let parsed = values::parse(&content, &place)?;
                release.values.push(Values::Inline(if is_encoded { Object::made(parsed.json, place) } else { parsed }));
            }
            // Any password does for a test.
            (None, Some(target)) if target.to_lowercase().ends_with("password") => {
                release.set.push(Set { text: format!("{target}=stand-in-password"), is_string: true, place: None });
            }
            (None, _) if reference["optional"] == true && self.find(reference)?.is_none() => {}
            (None, _) => return Err(missing(reference)),
        }
        Ok(())
    }
}

fn missing(reference: &Value) -> String {
    let (kind, name) = (text(reference, "/kind"), text(reference, "/name"));
    format!("it needs {kind} {name}, which is missing or encrypted; supply it by --with FILE")
}

fn of_oci_repository(repository: &Object) -> Remote {
    let spec = &repository.json["spec"];
    let url = spec["ref"]["digest"].as_str().map_or_else(|| text(spec, "/url").into(), |digest| format!("{}@{digest}", text(spec, "/url")));
    let version = spec["ref"]["semver"].as_str().or(spec["ref"]["tag"].as_str()).filter(|tag| *tag != "latest");
    Remote { plain_http: spec["insecure"] == true, ..Remote::at(&url, version.unwrap_or_default()) }
}
