//! Reads Helm charts and Helm's output, without running Helm.
//!
//! It finds out whether a chart needs Helm and which of its files Helm reads. It also traces
//! rendered lines back to their templates, and strips the report that Helm prints around manifests.

use crate::{ManifestError, Object, Place, object::files};
use redis_conformance_base::root::{BaseFolder, Under as _};
use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap},
    ffi::OsStr,
    path::{Path, PathBuf},
};

/// Returns the location of the first thing in a chart that needs Helm: a `{{` in a template, or the
/// list of dependencies. `None` if the whole chart is plain YAML.
pub(crate) fn first_use_of_helm(
    chart: &Path,
    root: &BaseFolder,
) -> Result<Option<Place>, ManifestError> {
    for file in files::walk(chart, root)?.files {
        if is_template(&file, chart)
            && let Some(place) = find_in_file(&file, "{{", root)?
        {
            return Ok(Some(place));
        }
    }
    find_in_file(&chart.join("Chart.yaml"), "dependencies:", root)
}

fn is_template(file: &Path, chart: &Path) -> bool {
    let Ok(path_in_chart) = file.strip_prefix(chart) else { return false };
    path_in_chart.iter().any(|part| part == "templates")
}

/// Returns the location of the first occurrence of `needle` in a file.
fn find_in_file(
    file: &Path,
    needle: &str,
    root: &BaseFolder,
) -> Result<Option<Place>, ManifestError> {
    let text = files::read_text(file, root)?;
    for (line, content) in (1..).zip(text.lines()) {
        if let Some(offset) = content.find(needle) {
            let column = offset as u64 + 1;
            return Ok(Some(Place { line, column, ..Place::of_file(files::normalize_path(file)) }));
        }
    }
    Ok(None)
}

/// Maps the lines of Helm's output back to the templates that they came from.
pub(crate) struct TemplateSources<'t> {
    rendered_lines: Vec<&'t str>,
    /// For each comment like `# Source: chart/templates/redis.yaml`: the path below the chart, by
    /// the comment's line number.
    source_comments: BTreeMap<u64, &'t str>,
    /// The templates, by their path below the chart.
    templates: HashMap<&'t str, TemplateFile>,
}

impl<'t> TemplateSources<'t> {
    /// Indexes Helm's output. `read_file` returns the location and text of a file of the chart.
    pub(crate) fn new(
        rendered: &'t str,
        read_file: impl Fn(&Path) -> Option<(Place, String)>,
    ) -> Self {
        let mut source_comments = BTreeMap::new();
        let mut templates = HashMap::new();
        for (number, line) in (1..).zip(rendered.lines()) {
            let Some(path) = source_path(line) else { continue };
            source_comments.insert(number, path);
            if let Some((place, text)) = read_file(Path::new(path)) {
                templates.insert(path, TemplateFile::new(place, &text));
            }
        }
        Self { rendered_lines: rendered.lines().collect(), source_comments, templates }
    }

    /// Points the locations of an object and its fields to their template. A field that has no line
    /// of its own there falls back on the location of its parent.
    pub(crate) fn relocate(&self, object: &mut Object) {
        let rendered_places = std::mem::take(&mut object.places);
        object.places = rendered_places
            .into_iter()
            .filter_map(|(pointer, place)| Some((pointer, self.find_in_template(place.line)?)))
            .collect();
        object.place = self.locate_line(object.place.line);
    }

    /// Returns the template line that a rendered line came from, or else the template as a whole.
    pub(crate) fn locate_line(&self, line: u64) -> Place {
        if let Some(place) = self.find_in_template(line) {
            return place;
        }
        self.template_at(line).map_or_default(|template| template.place.clone())
    }

    /// Returns the template that the nearest `# Source:` comment above a rendered line names.
    fn template_at(&self, line: u64) -> Option<&TemplateFile> {
        let (_, path) = self.source_comments.range(..=line).next_back()?;
        self.templates.get(path)
    }

    /// Finds the only template line with the same text as a rendered line, or else the same key.
    fn find_in_template(&self, line: u64) -> Option<Place> {
        let template = self.template_at(line)?;
        let index = usize::try_from(line).ok()?.checked_sub(1)?;
        let text = self.rendered_lines.get(index)?.trim();
        match template.lines.get(text) {
            // This is `None` if the template has the same text on several lines.
            Some(place) => place.clone(),
            // The value may be templated: `image: redis` comes from `image: {{ .Values.image }}`.
            None => template.lines.get(yaml_key(text)?)?.clone(),
        }
    }
}

/// A template of a chart, indexed for finding its lines.
struct TemplateFile {
    place: Place,
    /// The location of each line, both by its trimmed text and by its key. The location is `None`
    /// if several lines match.
    lines: HashMap<String, Option<Place>>,
}

impl TemplateFile {
    fn new(place: Place, text: &str) -> Self {
        let mut template = Self { place, lines: HashMap::new() };
        for (line, content) in (1..).zip(text.lines()) {
            let indent = content.len() - content.trim_start().len();
            let place = Place { line, column: indent as u64 + 1, ..template.place.clone() };

            let trimmed = content.trim();
            template.add_line(trimmed, &place);
            // A line such as `spec:` is its own key. Adding it twice would mark it as ambiguous.
            if let Some(key) = yaml_key(trimmed)
                && key != trimmed
            {
                template.add_line(key, &place);
            }
        }
        template
    }

    /// Records the location of `text`, or marks the text as ambiguous if it has one already.
    fn add_line(&mut self, text: &str, place: &Place) {
        self.lines
            .entry(text.to_owned())
            .and_modify(|ambiguous| *ambiguous = None)
            .or_insert_with(|| Some(place.clone()));
    }
}

/// Returns `templates/redis.yaml` for the line `# Source: chart/templates/redis.yaml`.
fn source_path(line: &str) -> Option<&str> {
    let (_chart, path) = line.strip_prefix("# Source: ")?.split_once('/')?;
    Some(path)
}

/// Returns `image:` for the line `image: redis`.
fn yaml_key(line: &str) -> Option<&str> {
    line.find(':').map(|end| &line[..=end])
}

/// Blanks out the report that `helm install --dry-run` and `helm get all` print around the
/// manifests. Every line keeps its number.
pub(crate) fn without_report(text: &str) -> Cow<'_, str> {
    let is_report =
        text.contains("\nMANIFEST:") && text.lines().any(|line| line.starts_with("LAST DEPLOYED:"));
    if !is_report {
        return Cow::Borrowed(text);
    }

    let mut is_in_manifests = false;
    let mut manifests = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        match line.trim_end() {
            "HOOKS:" | "MANIFEST:" => is_in_manifests = true,
            "NOTES:" | "USER-SUPPLIED VALUES:" | "COMPUTED VALUES:" => is_in_manifests = false,
            _ if is_in_manifests => {
                manifests.push_str(line);
                continue;
            }
            _ => {}
        }
        manifests.push('\n');
    }
    Cow::Owned(manifests)
}

/// Returns the files and folders in a chart's folder that Helm reads. Helm reads no values file but
/// `values.yaml`, unless a flag names it.
pub(crate) fn chart_files(chart: &Path, root: &BaseFolder) -> Vec<PathBuf> {
    let entries = root.entries(&Path::new(".").join(chart)).unwrap_or_default();
    entries
        .iter()
        .map(|path| files::normalize_path(path))
        .filter(|path| is_read_by_helm(path, root))
        .collect()
}

fn is_read_by_helm(path: &Path, root: &BaseFolder) -> bool {
    match path.file_name().and_then(OsStr::to_str) {
        Some("Chart.yaml" | "values.yaml" | "values.schema.json") => true,
        // Any other YAML file beside `Chart.yaml`, such as `values-prod.yaml`.
        _ if files::is_manifest_name(path) => false,
        Some(name) if path.under(root).is_dir() => !has_only_values(path, name, root),
        // A template may read any other file.
        _ => true,
    }
}

/// Whether a folder of a chart seems to hold only values for environments or tests, as `ci/` does.
/// That is assumed if the folder has a non-standard name, and all its files are YAML or JSON.
fn has_only_values(folder: &Path, name: &str, root: &BaseFolder) -> bool {
    let entries = root.entries(folder).unwrap_or_default();
    let is_standard_folder = ["templates", "charts", "crds", "files"].contains(&name);
    !is_standard_folder
        && entries.iter().all(|path| path.under(root).is_dir() || files::is_manifest_name(path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ManifestSet;

    const TEMPLATE: &str = "apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-redis
spec:
  replicas: 1
  template:
    spec:
      containers:
        {{- range .Values.redis }}
        - name: {{ .name }}
          image: {{ .image }}
        {{- end }}
";
    const RENDERED: &str = "---
# Source: shop/templates/redis.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: a-redis
spec:
  replicas: 1
  template:
    spec:
      containers:
        - name: redis
          image: redis:7
";

    #[test]
    fn fields_are_placed_in_their_template() {
        let mut set = ManifestSet::parse(RENDERED, "rendered.yaml").expect("manifests");
        TemplateSources::new(RENDERED, |name| Some((Place::of_file(name), TEMPLATE.into())))
            .relocate(&mut set.objects[0]);
        let at = |pointer: &str| set.objects[0].place_of(pointer).to_string();
        assert_eq!(at(""), "templates/redis.yaml:1:1");
        assert_eq!(at("/spec/replicas"), "templates/redis.yaml:6:3");
        assert_eq!(at("/spec/template/spec/containers/0/image"), "templates/redis.yaml:12:11");
    }

    #[test]
    fn manifests_keep_their_lines_within_the_report_of_an_installation() {
        let text = format!(
            "NAME: a\nLAST DEPLOYED: Mon\nCOMPUTED VALUES:\nredis: \
             [\n\nMANIFEST:\n{RENDERED}\nNOTES:\nUse: kubectl: {{}}\n"
        );
        let set = ManifestSet::parse(&text, "a.yaml").expect("manifests");
        assert_eq!(set.objects.len(), 1);
        assert_eq!(set.objects[0].place.to_string(), "a.yaml:9:1");
    }
}
