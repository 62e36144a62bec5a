//! Lets helm render charts, and reads what it prints: which template an object is from, and where its manifests begin.

use super::{ManifestError, ManifestSet, Object, Place, files, program, quoted::Quoted, yaml};
use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap},
    ffi::OsString,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

/// The files of `--values`, which hold for every chart of the run.
static VALUES: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

/// Takes the files that replace values of the charts that are rendered from now on.
pub fn take_values(files: &[PathBuf]) {
    *VALUES.lock().unwrap_or_else(PoisonError::into_inner) = files.to_vec();
}

fn given_values() -> Vec<PathBuf> {
    VALUES.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// The files from which a chart takes its values.
pub(super) fn values_files(chart: &Path) -> Vec<PathBuf> {
    std::iter::once(chart.join("values.yaml")).chain(given_values()).collect()
}

/// The first field of a chart that only helm can read: in a template, or its list of dependencies. `None` where all of it is plain YAML.
pub(super) fn first_template(chart: &Path) -> Result<Option<Place>, ManifestError> {
    let about = chart.join("Chart.yaml");
    let below = |file: &Path| file.strip_prefix(chart).is_ok_and(|way| way.iter().any(|part| part == "templates"));
    let templates = files::walk(chart)?.files.into_iter().filter(|file| below(file));
    for (file, words) in templates.map(|file| (file, "{{")).chain([(about, "dependencies:")]) {
        let text = files::read_text(&file)?;
        let found = text.lines().zip(1..).find_map(|(line, number)| Some((number, line.find(words)? as u64 + 1)));
        if let Some((line, column)) = found {
            return Ok(Some(Place { line, column, ..Place::of_file(files::normal(&file)) }));
        }
    }
    Ok(None)
}

/// The objects of a chart, installed under its own name.
pub(super) async fn render(chart: &Path) -> Result<ManifestSet, ManifestError> {
    let about = chart.join("Chart.yaml");
    let place = first_template(chart)?.unwrap_or_else(|| Place::of_file(files::normal(&about)));
    let missing = |_| ManifestError::Chart { place: place.clone(), chart: files::normal(chart) };
    let helm = which::which("helm").map_err(missing)?;
    let described = yaml::embedded(&files::read_text(&about)?).unwrap_or_default();
    let name = described["name"].as_str().unwrap_or("release-name");
    let mut arguments: Vec<OsString> = vec!["template".into(), name.into(), chart.into()];
    arguments.extend(given_values().into_iter().flat_map(|file| [OsString::from("--values"), OsString::from(file)]));
    let refused = |words: &str| {
        let words = Quoted::by_values(values_files(chart).iter().map(PathBuf::as_path)).told(words);
        ManifestError::Kustomize { path: files::normal(&about), words }
    };
    let output = program::run(&helm, &arguments).await?.map_err(|words| refused(&words))?;
    let mut set = ManifestSet::default();
    set.read_in(&output.text, &about).map_err(|error| match error {
        ManifestError::NotYaml { place, words } | ManifestError::NotAnObject { place, words } => {
            refused(&format!("line {} of what `helm template` prints: {words}", place.line))
        }
        other => other,
    })?;
    let mut sources = Sources::of(chart, &output.text);
    for object in &mut set.objects {
        sources.place(object);
    }
    for (place, _) in &mut set.remarks {
        *place = sources.find(place.line).unwrap_or_else(|| Place::of_file(files::normal(&about)));
    }
    Ok(set)
}

/// Finds where a line of rendered text was written.
struct Sources<'t> {
    chart: &'t Path,
    lines: Vec<&'t str>,
    /// The line of each comment `# Source: chart/templates/redis.yaml`, with the path below the chart.
    named: BTreeMap<u64, &'t str>,
    templates: HashMap<PathBuf, Template>,
}

/// Lines of a template by their text and by their key; `None` where there are several.
type Template = HashMap<String, Option<Place>>;

impl<'t> Sources<'t> {
    fn of(chart: &'t Path, text: &'t str) -> Self {
        let lines: Vec<&str> = text.lines().collect();
        let source = |line: &&'t str| Some(line.strip_prefix("# Source: ")?.split_once('/')?.1);
        let named = (1..).zip(&lines).filter_map(|(number, line)| Some((number, source(line)?))).collect();
        Self { chart, lines, named, templates: HashMap::new() }
    }

    /// Places an object and its fields in their template. A field that stands on no line of its own there is left to the one above it.
    fn place(&mut self, object: &mut Object) {
        let places = std::mem::take(&mut object.places);
        object.places = places.into_iter().filter_map(|(pointer, place)| Some((pointer, self.find(place.line)?))).collect();
        let template = self.template(object.place.line);
        object.place = self.find(object.place.line).unwrap_or_else(|| Place::of_file(template));
    }

    /// The template from which a line came, else the chart.
    fn template(&self, line: u64) -> PathBuf {
        let named = self.named.range(..=line).next_back().map(|(_, way)| self.chart.join(way));
        files::normal(&named.filter(|path| path.is_file()).unwrap_or_else(|| self.chart.join("Chart.yaml")))
    }

    fn find(&mut self, line: u64) -> Option<Place> {
        let path = self.template(line);
        let template = self.templates.entry(path).or_insert_with_key(|path| lines_of(path));
        let text = self.lines.get(usize::try_from(line).ok()?.checked_sub(1)?)?.trim();
        template.get(text).or_else(|| template.get(key(text)?))?.clone()
    }
}

fn lines_of(path: &Path) -> Template {
    let mut template = Template::new();
    let file = Arc::new(path.to_owned());
    // It was there a moment ago; without its text the file alone is named.
    let text = files::read_text(path).unwrap_or_default();
    for (line, text) in (1..).zip(text.lines()) {
        let bare = text.trim();
        let place = Place { file: file.clone(), line, column: (text.len() - text.trim_start().len()) as u64 + 1 };
        for words in [Some(bare), key(bare).filter(|key| *key != bare)].into_iter().flatten() {
            template.entry(words.to_owned()).and_modify(|place| *place = None).or_insert_with(|| Some(place.clone()));
        }
    }
    template
}

/// `image:` of `image: redis`.
fn key(line: &str) -> Option<&str> {
    line.find(':').map(|end| &line[..=end])
}

/// A text without the report that `helm install --dry-run` and `helm get all` print around the manifests; every line keeps its number.
pub(super) fn without_report(text: &str) -> Cow<'_, str> {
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

#[cfg(test)]
mod tests {
    use super::*;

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
        let chart = tempfile::tempdir().expect("a folder");
        std::fs::create_dir(chart.path().join("templates")).expect("a folder");
        std::fs::write(chart.path().join("templates/redis.yaml"), TEMPLATE).expect("written");
        let mut set = ManifestSet::parse(RENDERED, "rendered.yaml").expect("manifests");
        Sources::of(chart.path(), RENDERED).place(&mut set.objects[0]);
        let at = |pointer: &str| set.objects[0].place_of(pointer).to_string().replace(&format!("{}/", chart.path().display()), "");
        assert_eq!(at(""), "templates/redis.yaml:1:1");
        assert_eq!(at("/spec/replicas"), "templates/redis.yaml:6:3");
        assert_eq!(at("/spec/template/spec/containers/0/image"), "templates/redis.yaml:12:11");
    }

    #[test]
    fn manifests_keep_their_lines_within_the_report_of_an_installation() {
        let text =
            format!("NAME: a\nLAST DEPLOYED: Mon\nCOMPUTED VALUES:\nredis: [\n\nMANIFEST:\n{RENDERED}\nNOTES:\nUse: kubectl: {{}}\n");
        let set = ManifestSet::parse(&text, "a.yaml").expect("manifests");
        assert_eq!(set.objects.len(), 1);
        assert_eq!(set.objects[0].place.to_string(), "a.yaml:9:1");
    }
}
