//! Reads what Helm prints: which template an object is from, and where its manifests begin.

use crate::{
    base::root::{Root, Under as _},
    manifest::{ManifestError, Object, Place, object::files},
};
use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap},
    path::{Path, PathBuf},
};

/// The first field of a chart that only helm can read: in a template, or its list of dependencies.
/// `None` where all of it is plain YAML.
pub(in crate::manifest) fn first_template(
    chart: &Path,
    root: &Root,
) -> Result<Option<Place>, ManifestError> {
    let about = chart.join("Chart.yaml");
    let below = |file: &Path| {
        file.strip_prefix(chart).is_ok_and(|way| way.iter().any(|part| part == "templates"))
    };
    let templates = files::walk(chart, root)?.files.into_iter().filter(|file| below(file));
    for (file, words) in templates.map(|file| (file, "{{")).chain([(about, "dependencies:")]) {
        let text = files::read_text(&file, root)?;
        let found = text
            .lines()
            .zip(1..)
            .find_map(|(line, number)| Some((number, line.find(words)? as u64 + 1)));
        if let Some((line, column)) = found {
            return Ok(Some(Place { line, column, ..Place::of_file(files::normal(&file)) }));
        }
    }
    Ok(None)
}

/// Finds where a line of rendered text was written.
pub(in crate::manifest) struct Sources<'t> {
    lines: Vec<&'t str>,
    /// The line of each comment `# Source: chart/templates/redis.yaml`, with the path below the
    /// chart.
    named: BTreeMap<u64, &'t str>,
    templates: HashMap<&'t str, (Place, Template)>,
}

/// Lines of a template by their text and by their key; `None` where there are several.
type Template = HashMap<String, Option<Place>>;

impl<'t> Sources<'t> {
    /// `file` gives the location and text of a file of the chart.
    pub(in crate::manifest) fn of(
        text: &'t str,
        file: impl Fn(&Path) -> Option<(Place, String)>,
    ) -> Self {
        let lines: Vec<&str> = text.lines().collect();
        let source = |line: &&'t str| Some(line.strip_prefix("# Source: ")?.split_once('/')?.1);
        let named: BTreeMap<_, _> =
            (1..).zip(&lines).filter_map(|(number, line)| Some((number, source(line)?))).collect();
        let template = |name: &&'t str| {
            file(Path::new(name))
                .map(|(place, text)| (*name, (place.clone(), lines_of(&place, &text))))
        };
        Self { lines, templates: named.values().filter_map(template).collect(), named }
    }

    /// Places an object and its fields in their template. A field that stands on no line of its own
    /// there is left to the one above it.
    pub(in crate::manifest) fn place(&self, object: &mut Object) {
        let places = std::mem::take(&mut object.places);
        object.places = places
            .into_iter()
            .filter_map(|(pointer, place)| Some((pointer, self.find(place.line)?)))
            .collect();
        object.place = self.line(object.place.line);
    }

    /// Where a line was written, or else its template.
    pub(in crate::manifest) fn line(&self, line: u64) -> Place {
        self.find(line).or_else(|| Some(self.template(line)?.0.clone())).unwrap_or_default()
    }

    fn template(&self, line: u64) -> Option<&(Place, Template)> {
        self.templates.get(self.named.range(..=line).next_back()?.1)
    }

    fn find(&self, line: u64) -> Option<Place> {
        let template = &self.template(line)?.1;
        let text = self.lines.get(usize::try_from(line).ok()?.checked_sub(1)?)?.trim();
        template.get(text).or_else(|| template.get(key(text)?))?.clone()
    }
}

fn lines_of(file: &Place, text: &str) -> Template {
    let mut template = Template::new();
    for (line, text) in (1..).zip(text.lines()) {
        let bare = text.trim();
        let place = Place {
            line,
            column: (text.len() - text.trim_start().len()) as u64 + 1,
            ..file.clone()
        };
        for words in [Some(bare), key(bare).filter(|key| *key != bare)].into_iter().flatten() {
            template
                .entry(words.to_owned())
                .and_modify(|place| *place = None)
                .or_insert_with(|| Some(place.clone()));
        }
    }
    template
}

/// `image:` of `image: redis`.
fn key(line: &str) -> Option<&str> {
    line.find(':').map(|end| &line[..=end])
}

/// A text without the report that `helm install --dry-run` and `helm get all` print around the
/// manifests; every line keeps its number.
pub(in crate::manifest) fn without_report(text: &str) -> Cow<'_, str> {
    let has = |start: &str| text.lines().any(|line| line.starts_with(start));
    if !text.contains("\nMANIFEST:") || !has("LAST DEPLOYED:") {
        return Cow::Borrowed(text);
    }
    // Manifests are below these two headings, below all others is something else.
    let mut is_manifest = false;
    let mut bare = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        match line.trim_end() {
            "HOOKS:" | "MANIFEST:" => is_manifest = true,
            "NOTES:" | "USER-SUPPLIED VALUES:" | "COMPUTED VALUES:" => is_manifest = false,
            _ if is_manifest => {
                bare.push_str(line);
                continue;
            }
            _ => {}
        }
        bare.push('\n');
    }
    Cow::Owned(bare)
}

/// What Helm reads of a chart's folder. It reads no other file of values unless a flag names it.
pub(in crate::manifest) fn chart_files(chart: &Path, root: &Root) -> Vec<PathBuf> {
    let entries = root
        .entries(&Path::new(".").join(chart))
        .into_iter()
        .flatten()
        .map(|path| files::normal(&path));
    let is_read = |path: &PathBuf| match path.file_name().and_then(|name| name.to_str()) {
        Some("Chart.yaml" | "values.yaml" | "values.schema.json") => true,
        name => {
            !files::is_manifest_name(path)
                && !name.is_some_and(|name| {
                    path.under(root).is_dir() && has_only_values(path, name, root)
                })
        }
    };
    entries.filter(is_read).collect()
}

/// Whether a folder of a chart holds values for environments or tests, and nothing that its
/// templates read.
fn has_only_values(folder: &Path, name: &str, root: &Root) -> bool {
    let mut entries = root.entries(folder).into_iter().flatten();
    !["templates", "charts", "crds", "files"].contains(&name)
        && entries.all(|path| path.under(root).is_dir() || files::is_manifest_name(&path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::ManifestSet;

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
        Sources::of(RENDERED, |name| Some((Place::of_file(name), TEMPLATE.into())))
            .place(&mut set.objects[0]);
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
