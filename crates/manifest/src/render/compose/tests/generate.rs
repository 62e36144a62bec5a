//! Generates valid Compose projects from a seed.
//!
//! Values are numbered and each target has one spelling, to avoid two cases in which Compose 5.5
//! does not let the last entry win: `docs/decisions/0012-compose.md`.

use std::{collections::BTreeMap, fmt::Write as _};

/// In the templates below, `‹a¦b›` is one of several texts, `№` a number that is used once, and `§`
/// one of these.
const VALUE: &str = "‹v№¦$A¦${B}x¦${C:-d№}¦${EMPTY:-e}¦${EMPTY-e}¦${A:+p${B}}¦${C+q}¦${UNSET_ONE:\
                     -${B:-n}}¦$$A¦${COMPOSE_PROJECT_NAME}›";
const WORD: &str = r#"‹--flag¦§¦#hash¦a#b¦""¦''a "b" \c''¦"a \"b\" \c\n"¦a\ b¦$$(cat "f" x)¦`a b`¦${LINES}¦x && y¦2>log¦>pw¦a;b¦é›"#;
const MOUNT: &str = r"‹'‹data¦${VOLUME:-logs}¦./d№¦../d№¦.¦/srv/d№¦C:\d№¦\\host\d№›:/‹data¦logs/¦x/../srv›:‹¦ro,¦z,ro,¦rw,›o№'¦'‹data¦./d¦D:/d›:/p№'¦/cache¦{type: bind, source: ‹¦./¦/›d№, target: /‹data¦etc›, read_only: ‹true¦'${NO:-false}'¦'${YES:-true}'›}¦{type: tmpfs, target: /t№}¦{type: volume, source: data, target: /v№}›";

const FIELDS: &[(&str, &str)] = &[
    ("command", "‹'run WORD WORD WORD'¦'run WORD WORD'¦[run, '§', 'a b']¦[]¦null›"),
    ("entrypoint", "‹'start WORD'¦[start, '§']¦''›"),
    (
        "environment",
        "‹['‹X¦Y›=№§', 'Z=№=§', ‹A¦C¦UNSET_ONE›, '${KEY:-K}=№']¦{‹X¦Y›: '№§', Z: №, ‹Q: null¦T: \
         1›, T№: ‹№¦true¦yes¦1.50¦''¦'$PATH'¦null›}›",
    ),
    (
        "env_file",
        "‹a.env¦[a.env, b.env]¦['${FILE:-b}.env']¦[{path: raw.env, format: raw}, {path: no.env, \
         required: false}]›",
    ),
    ("volumes", "[MOUNT‹¦, MOUNT¦, MOUNT, MOUNT›]"),
    ("tmpfs", "‹/m№¦[/m№, /m№]›"),
    (
        "networks",
        "‹[front]¦['${NETWORK:-back}', default]¦{back: {aliases: ['h§']}}¦{front: null, back: \
         {aliases: [h№]}}›",
    ),
    ("extra_hosts", "‹['h№:10.0.0.1']¦['h№=::1']¦{h№: 10.0.0.2}¦{h№: [10.0.0.3, 10.0.0.4]}›"),
    (
        "ports",
        "[‹'№:80'¦'127.0.0.1:${PORT:-81}:81/udp'¦'7000-7001:90-91'¦82¦{target: '${PORT:-83}', \
         published: '№'}›]",
    ),
    ("depends_on", "‹[db]¦['${NEEDED:-db}']¦{db: {condition: service_healthy}}›"),
    ("secrets", "[‹key¦{source: key, target: /k№}¦{source: token, target: t№}›]"),
    ("configs", "[‹conf¦{source: conf, target: /c№}¦inline›]"),
    ("mem_limit", "‹0¦№000000¦'‹256¦1.5¦${SIZE:-64}›‹¦ ›‹m¦M¦mb¦MiB¦g¦GiB¦kB¦t›'›"),
    (
        "healthcheck",
        "{test: ‹'ping §'¦[CMD, '§']›‹¦, retries: '${TRIES:-4}'¦, disable: '${YES:-true}'›}",
    ),
    ("build", "‹.¦app№¦{context: ../app}¦{dockerfile: Other}›"),
    ("hostname", "'h§'"),
    ("restart", "‹always¦no¦'${POLICY:-unless-stopped}'›"),
];

const RESOURCES: &str = "\
volumes: {data: ‹null¦{name: 'n§'}¦{external: '${YES:-true}'}¦{external: '${NO:-false}'}›, logs: \
                         {}}
networks: {front: ‹null¦{name: 'n§'}¦{external: true}›, back: {internal: '${NO:-false}'}}
secrets: {key: {file: '${KEYS:-./keys}/k№'}, token: {file: /t№}}
configs: {conf: {file: ‹¦../›c№}, inline: {content: 'c §'}}
";

const PROJECT_VARIABLES: &str = "‹¦export ›‹A¦B¦C›‹=¦: ¦ = ›‹v№¦'v№'¦\"v№$A\"¦${B:-w}№ # \
                                 note›‹¦\r›\n‹¦# \
                                 A=1¦EMPTY=¦PATH=other¦PORT=№¦SIZE=128¦VOLUME=./\
                                 v№¦NETWORK=front¦KEYS=k¦LINES=\"--a 1\n  --b 2\"›\n";
const SERVICE_VARIABLES: &str = "‹¦export ›‹X¦Y¦P¦Q¦A¦a.b›‹=¦: ›‹§¦'§ \\' \\n'¦\"§ \\\" \\\\n \\t \
                                 \\$A \\q\" # note¦'a\nb'¦${P}-${X}¦a#b #c¦›\n‹¦B\n¦\n›";

struct Generator {
    state: u64,
    numbers: u32,
    files: BTreeMap<String, String>,
}

/// The files of a project by their paths. It begins with `compose.yaml`.
pub(super) fn project(seed: u64) -> BTreeMap<String, String> {
    let mut generator = Generator { state: seed, numbers: 1000, files: BTreeMap::new() };
    generator.part("", "", "compose", 0);
    generator.write(".env", "‹¦¦COMPOSE_PROJECT_NAME=of-env\n›");
    generator.write("compose.yaml", "---\nservices: {db: {image: db}}\n");
    generator.files
}

impl Generator {
    fn below(&mut self, count: usize) -> usize {
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.state >> 33).expect("31 bits") % count
    }

    /// Appends one text of a template to a file.
    fn write(&mut self, file: &str, template: &str) {
        let template = template.replace("WORD", WORD).replace("MOUNT", MOUNT).replace('§', VALUE);
        let (mut text, mut open) = (String::new(), Vec::new());
        for letter in template.chars() {
            match letter {
                '‹' => open.push(text.len()),
                '›' => {
                    let choices = text.split_off(open.pop().expect("an open choice"));
                    text.extend(choices.split('¦').nth(self.below(choices.split('¦').count())));
                }
                '№' => {
                    self.numbers += 1;
                    text.push_str(&self.numbers.to_string());
                }
                _ => text.push(letter),
            }
        }
        self.files.entry(file.to_owned()).or_default().push_str(&text);
    }

    fn service(&mut self, file: &str, name: &str, first_field: &str) {
        let mut template = format!("  {name}:\n    {first_field}\n");
        for (field, value) in FIELDS {
            match self.below(24) {
                0 => writeln!(template, "    {field}: !reset null"),
                1 => writeln!(template, "    {field}: !override {}", value.replace("¦null›", "›")),
                2..=8 => writeln!(template, "    {field}: {value}"),
                _ => Ok(()),
            }
            .expect("written");
        }
        self.write(file, &template);
    }

    fn env_files(&mut self, folder: &str) {
        for (name, lines) in [
            (".env", PROJECT_VARIABLES),
            ("a.env", SERVICE_VARIABLES),
            ("b.env", SERVICE_VARIABLES),
        ] {
            self.write(&format!("{folder}{name}"), &lines.repeat(2));
        }
        self.write(&format!("{folder}raw.env"), "# note\n‹P¦R›=‹\"a$A\" # b¦'§' ›\n");
    }

    /// A file with its override in `folder`. Its paths begin at `directory`, and its first service
    /// is called `name`.
    fn part(&mut self, folder: &str, directory: &str, name: &str, depth: usize) {
        let [file, upper] = ["yaml", "override.yaml"].map(|end| format!("{folder}{name}.{end}"));
        self.env_files(directory);
        self.write(&file, &format!("‹¦name: Shop.№\n¦name: 'n${{A:-x}}'\n›{RESOURCES}"));
        let included: Vec<String> =
            (0..self.below(3 - depth)).map(|index| format!("{name}{index}")).collect();
        let entries: Vec<String> =
            included.iter().map(|name| self.include(directory, name, depth)).collect();
        self.write(&file, &format!("include: [{}]\nservices:\n", entries.join(", ")));
        let base = self.base(directory, name);
        self.service(&file, name, &format!("‹image: 'app:§'¦{base}›"));
        self.service(
            &file,
            &format!("{name}-heir"),
            &format!("extends: {}", included.last().map_or(name, String::as_str)),
        );
        if let Some(changed) = included.first() {
            self.service(&file, changed, "user: '№'");
        }
        self.write(&file, "---\nservices:\n");
        self.service(&file, &format!("{name}‹¦-heir›"), "‹user: '№'¦image: null›");
        self.write(&upper, "‹¦¦name: upper\n›services:\n");
        // Extending the whole chain again would set its values to A, B and A.
        let base = base.replace("first", "second");
        self.service(&upper, name, &format!("‹image: app:№¦user: '№'¦{base}›"));
    }

    /// Writes a part, and returns its entry of `include`.
    fn include(&mut self, from: &str, name: &str, depth: usize) -> String {
        let (folder, is_moved) = (format!("{from}{name}/"), self.below(3) == 0);
        self.part(&folder, if is_moved { from } else { &folder }, name, depth + 1);
        self.write(&format!("{from}{name}.env"), &PROJECT_VARIABLES.repeat(2));
        let file = format!("{name}/{name}.yaml");
        let fields = format!(
            "path: ‹{file}¦[{file}, {name}/{name}.override.yaml]›‹¦, env_file: {name}.env¦, \
             env_file: [{name}.env, .env]›"
        );
        if is_moved {
            format!("{{{fields}, project_directory: .}}")
        } else {
            format!("‹{file}¦{{{fields}}}¦{{{fields}}}›")
        }
    }

    /// Writes a chain of services in another folder, and returns the field that extends it.
    fn base(&mut self, from: &str, name: &str) -> String {
        let folder = format!("{from}{name}-base/");
        self.env_files(&folder);
        for (service, field) in [
            ("first", "extends: {file: second.yaml, service: second}"),
            ("second", "image: 'base:§'"),
        ] {
            let file = format!("{folder}{service}.yaml");
            self.write(&file, "services:\n");
            self.service(&file, service, field);
        }
        format!(
            "extends: {{file: {name}-base/‹first.yaml, service: first¦second.yaml, service: \
             second›}}"
        )
    }
}
