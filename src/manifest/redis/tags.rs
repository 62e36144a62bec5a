//! What the tag of an image tells without the image: data format, settings, bundled modules, and
//! whether it was withdrawn.
//!
//! `docs/reference/versions.md` has the sources.

use crate::manifest::{Family, ImageRef};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Product {
    Redis,
    Valkey,
}

/// The versions of a product from one on, until the next row. The last row says nothing of later
/// versions.
struct Row {
    product: Product,
    since: (u32, u32),
    /// The RDB version that it writes. It reads none that is higher.
    rdb: u32,
    /// The settings that the row before does not have.
    new_settings: &'static str,
}

const fn row(product: Product, since: (u32, u32), rdb: u32, new_settings: &'static str) -> Row {
    Row { product, since, rdb, new_settings }
}

const VERSIONS: &[Row] = &[
    row(Product::Redis, (5, 0), 9, ""),
    row(Product::Redis, (7, 0), 10, ""),
    row(
        Product::Redis,
        (7, 2),
        11,
        "cluster-announce-human-nodename locale-collate set-max-listpack-entries \
         set-max-listpack-value",
    ),
    row(
        Product::Redis,
        (7, 4),
        12,
        "aof-rewrite-cpulist bgsave-cpulist bio-cpulist hide-user-data-from-log \
         max-new-connections-per-cycle max-new-tls-connections-per-cycle server-cpulist",
    ),
    row(
        Product::Redis,
        (8, 2),
        12,
        "cluster-compatibility-sample-ratio cluster-slot-stats-enabled \
         replica-full-sync-buffer-limit vset-force-single-threaded-execution",
    ),
    row(
        Product::Redis,
        (8, 6),
        13,
        "aof-load-corrupt-tail-max-size cluster-slot-migration-handoff-max-lag-bytes \
         cluster-slot-migration-write-pause-timeout key-memory-histograms lookahead \
         stream-idmp-duration stream-idmp-maxsize tls-auth-clients-user",
    ),
    row(
        Product::Redis,
        (8, 8),
        14,
        "array-slice-size array-sparse-kmax array-sparse-kmin slowlog-entry-max-argc \
         slowlog-entry-max-string-len",
    ),
    row(Product::Redis, (8, 10), 15, ""),
    row(Product::Valkey, (7, 2), 11, ""),
    row(Product::Valkey, (9, 0), 80, ""),
    row(Product::Valkey, (9, 2), 81, ""),
    row(Product::Valkey, (10, 0), 82, ""),
];
/// Settings that came with a version up to 7.0, which every stand-in may have.
const EARLY_SETTINGS: &[((u32, u32), &str)] = &[
    (
        (6, 0),
        "aclfile acllog-max-len io-threads io-threads-do-reads lazyfree-lazy-user-del masteruser \
         repl-diskless-load tls-port user",
    ),
    (
        (6, 2),
        "acl-pubsub-default cluster-allow-replica-migration lazyfree-lazy-user-flush \
         maxmemory-eviction-tenacity proc-title-template replica-announced sanitize-dump-payload \
         set-proc-title",
    ),
    (
        (7, 0),
        "aof-timestamp-enabled appenddirname busy-reply-threshold cluster-announce-hostname \
         cluster-port cluster-preferred-endpoint-type enable-debug-command enable-module-command \
         enable-protected-configs hash-max-listpack-entries hash-max-listpack-value \
         latency-tracking list-max-listpack-size maxmemory-clients \
         repl-diskless-sync-max-replicas shutdown-on-sigint shutdown-on-sigterm shutdown-timeout \
         zset-max-listpack-entries zset-max-listpack-value",
    ),
];
/// The same for the options of `sentinel` lines.
const SENTINEL_OPTIONS: &[((u32, u32), &str)] = &[
    ((6, 2), "announce-hostnames resolve-hostnames sentinel-pass sentinel-user"),
    ((7, 0), "master-reboot-down-after-period"),
];
/// The commands and subcommands that came with a version of Redis.
const NEW_COMMANDS: &[((u32, u32), &str)] = &[
    ((6, 0), "ACL HELLO LPOS"),
    (
        (6, 2),
        "BLMOVE COPY FAILOVER GEOSEARCH GEOSEARCHSTORE GETDEL GETEX HRANDFIELD LMOVE RESET \
         SMISMEMBER XAUTOCLAIM ZDIFF ZDIFFSTORE ZINTER ZMSCORE ZRANDMEMBER ZRANGESTORE ZUNION",
    ),
    (
        (7, 0),
        "BLMPOP BZMPOP EVALSHA_RO EVAL_RO EXPIRETIME FCALL FCALL_RO FUNCTION LCS LMPOP \
         PEXPIRETIME SINTERCARD SORT_RO SPUBLISH SSUBSCRIBE SUNSUBSCRIBE ZINTERCARD ZMPOP",
    ),
    ((7, 2), "MYSHARDID NO-TOUCH SETINFO WAITAOF"),
    ((7, 4), "HEXPIRE HEXPIREAT HEXPIRETIME HPERSIST HPEXPIRE HPEXPIREAT HPEXPIRETIME HPTTL HTTL"),
    (
        (8, 0),
        "HGETDEL HGETEX HSETEX VADD VCARD VDIM VEMB VGETATTR VINFO VISMEMBER VLINKS VRANDMEMBER \
         VREM VSETATTR VSIM",
    ),
    ((8, 2), "SLOT-STATS XACKDEL XDELEX"),
];

/// The version with which a command came, if that is in the table.
fn first_version_with(command: &str) -> Option<(u32, u32)> {
    NEW_COMMANDS
        .iter()
        .find(|(_, names)| names.split(' ').any(|name| name == command))
        .map(|(since, _)| *since)
}

/// The last RDB version that Redis and Valkey share.
const LAST_COMMON_RDB: u32 = 11;

/// From this major version on, the entry point of the official Redis image loads every module in
/// [`MODULE_FOLDER`].
const MODULES_SINCE: u32 = 8;
const MODULE_FOLDER: &str = "/usr/local/lib/redis/modules";
const MODULE_COMMANDS: [&str; 8] =
    ["BF.", "CF.", "CMS.", "FT.", "JSON.", "TDIGEST.", "TOPK.", "TS."];
/// Each with the prefixes of its settings.
const MODULES: &[(&str, &[&str])] = &[
    ("redisbloom.so", &["bf-", "cf-"]),
    ("redisearch.so", &["search-"]),
    ("redistimeseries.so", &["ts-"]),
    ("rejson.so", &[]),
];

/// Owners on Docker Hub that keep only `latest`, each with the owner that has copies of the other
/// tags.
const WITHDRAWN: &[(&str, &str)] = &[("bitnami", "bitnamilegacy")];

/// Whether one image reads the data files of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Readable {
    Yes,
    /// `is_certain` is false if an earlier version behind the old tag wrote files that it reads.
    No {
        rdb: u32,
        is_certain: bool,
    },
}

impl ImageRef {
    /// The settings that came after Redis 7.0, each with the first version that is known to have
    /// it.
    pub(crate) fn later_settings() -> impl Iterator<Item = (&'static str, (u32, u32))> {
        VERSIONS
            .iter()
            .flat_map(|row| row.new_settings.split_whitespace().map(|name| (name, row.since)))
    }

    /// The oldest and the newest version that the tag may stand for. `7` is any 7.x, and `latest`
    /// any version.
    pub(crate) fn versions(&self) -> [(u32, u32); 2] {
        let version = self.tag.as_deref().and_then(|tag| tag.split('-').next()).unwrap_or_default();
        let mut numbers = version.split('.').map_while(|number| number.parse::<u32>().ok());
        let (major, minor) = (numbers.next(), numbers.next());
        [0, u32::MAX].map(|any| (major.unwrap_or(any), minor.unwrap_or(any)))
    }

    /// The rows up to this version; none for an unknown image, or a digest without a version.
    fn rows(&self, version: (u32, u32)) -> impl DoubleEndedIterator<Item = &'static Row> {
        let is_known = self.family().is_some_and(|family| {
            self.major().is_some() || self.digest.is_none() && family != Family::Stack
        });
        let product =
            if self.base().starts_with("valkey") { Product::Valkey } else { Product::Redis };
        VERSIONS
            .iter()
            .filter(move |row| is_known && row.product == product && row.since <= version)
    }

    /// Whether it reads the files of `old` with its default settings; `None` if the tags do not
    /// tell.
    pub(crate) fn reads_files_of(&self, old: &Self) -> Option<Readable> {
        let is_beyond = |image: &Self, version| {
            image.rows((u32::MAX, 0)).next_back().is_some_and(|last| last.since < version)
        };
        if is_beyond(self, self.versions()[0]) || is_beyond(old, old.versions()[0]) {
            return None;
        }
        // A floating tag may stand for a version that the table lacks.
        let may_be_newer =
            is_beyond(old, old.versions()[1]) && old.versions()[1] > self.versions()[1];
        let reader = self.rows(self.versions()[1]).next_back()?;
        let reads = |writer: &Row| {
            writer.rdb <= reader.rdb
                && (writer.product == reader.product || writer.rdb <= LAST_COMMON_RDB)
        };
        let [oldest, newest] = old.versions().map(|version| old.rows(version).next_back());
        Some(match (oldest, newest?) {
            (_, newest) if reads(newest) => return (!may_be_newer).then_some(Readable::Yes),
            (Some(oldest), _) if !reads(oldest) => {
                Readable::No { rdb: oldest.rdb, is_certain: true }
            }
            (_, newest) => Readable::No { rdb: newest.rdb, is_certain: false },
        })
    }

    fn modules(&self) -> &'static [(&'static str, &'static [&'static str])] {
        let newest = self.versions()[1];
        if self.family() == Some(Family::Redis)
            && newest.0 >= MODULES_SINCE
            && self.rows(newest).next().is_some()
        {
            MODULES
        } else {
            &[]
        }
    }

    pub(crate) fn has_modules(&self) -> bool {
        !self.modules().is_empty()
    }

    pub(crate) fn is_alpine(&self) -> bool {
        self.tag.as_deref().is_some_and(|tag| tag.contains("alpine"))
    }

    /// Whether it declares `/data` as a volume; `None` if that depends on when it was built.
    pub(crate) fn declares_data_volume(&self) -> Option<bool> {
        let newest = self.versions()[1];
        let is_rebuilt = self.digest.is_none()
            && self.tag.as_deref().is_none_or(|tag| {
                tag.split('-').take(1).all(|version| version.matches('.').count() < 2)
            });
        match self.family()? {
            _ if self.digest.is_some() && self.major().is_none() => None,
            Family::Redis if newest.0 < 8 => Some(true),
            Family::Redis if self.versions()[0] > (8, 2) || is_rebuilt && newest > (8, 2) => {
                Some(false)
            }
            Family::Valkey if newest.0 >= 9 || is_rebuilt => Some(false),
            _ => None,
        }
    }

    /// Whether it may have a command that a plain Redis 7.0 lacks. `is_known` says that some Redis
    /// has one of this name.
    pub(crate) fn may_add_command(&self, name: &str, is_known: bool) -> bool {
        let newest = self.versions()[1];
        let last_in_table = if self.family() == Some(Family::Valkey) { (7, 2) } else { (8, 2) };
        match first_version_with(name) {
            _ if name.contains('.') => {
                self.has_modules() && MODULE_COMMANDS.iter().any(|prefix| name.starts_with(prefix))
            }
            Some(since) => since > (7, 0) && since <= newest,
            None => {
                !is_known
                    && newest > last_in_table
                    && name.chars().all(|letter| letter.is_ascii_uppercase() || letter == '-')
            }
        }
    }

    /// Whether the command came after every version that the tag may stand for.
    pub(crate) fn lacks_command(&self, name: &str) -> bool {
        first_version_with(name).is_some_and(|since| since > self.versions()[1])
    }

    /// Whether it is an official Redis, and the setting came after every version that its tag may
    /// stand for.
    pub(crate) fn lacks_setting(&self, name: &str) -> bool {
        let newest = self.versions()[1];
        let has_it = |names: &str| names.split_whitespace().any(|new| new == name);
        let is_early = EARLY_SETTINGS
            .iter()
            .chain(SENTINEL_OPTIONS)
            .any(|(since, names)| has_it(names) && newest < *since);
        // A version between two rows may have a setting of the later one.
        let is_late =
            VERSIONS.windows(2).any(|rows| has_it(rows[1].new_settings) && newest <= rows[0].since);
        self.family() == Some(Family::Redis) && (is_early || is_late)
    }

    /// Whether it may have a setting that a plain Redis 7.0 lacks.
    pub(crate) fn may_add_setting(&self, name: &str) -> bool {
        self.adds_setting(name)
            || self
                .rows(self.versions()[1])
                .any(|row| row.new_settings.split_whitespace().any(|new| new == name))
    }

    /// Whether its entry point loads the module at this path.
    pub(crate) fn loads_module(&self, path: &str) -> bool {
        self.modules().iter().any(|(file, _)| {
            std::path::Path::new(MODULE_FOLDER).join(file) == std::path::Path::new(path)
        })
    }

    /// Whether it has a setting that a plain Redis of an earlier version behind the same tag
    /// refuses.
    pub(crate) fn adds_setting(&self, name: &str) -> bool {
        let [oldest, newest] = self.versions();
        self.rows(newest)
            .any(|row| row.since > oldest && row.new_settings.split(' ').any(|new| new == name))
            || self
                .modules()
                .iter()
                .flat_map(|(_, prefixes)| *prefixes)
                .any(|prefix| name.starts_with(prefix))
    }

    /// The copy of an image whose tag was withdrawn. A mirror may still have the tag, and a digest
    /// needs none.
    pub(crate) fn withdrawn_to(&self) -> Option<Self> {
        let is_on_hub = ["docker.io", "registry-1.docker.io", "registry.hub.docker.com"]
            .contains(&self.registry.as_str());
        let (owner, name) = self
            .repository
            .split_once('/')
            .filter(|_| is_on_hub && self.digest.is_none() && self.major().is_some())?;
        let (_, copies) = WITHDRAWN.iter().find(|(known, _)| *known == owner)?;
        Some(Self { repository: format!("{copies}/{name}"), ..self.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("redis:7.2", "valkey/valkey:9-alpine", Some(Readable::Yes))]
    #[case("valkey/valkey:8.1", "redis:7.2", Some(Readable::Yes))]
    #[case("redis:8.2", "redis:7-alpine3.20", Some(Readable::Yes))]
    #[case("redis:8", "valkey/valkey:9", Some(Readable::No { rdb: 12, is_certain: true }))]
    #[case("bitnami/redis:7.4.1-debian-12-r0", "bitnami/valkey", Some(Readable::No { rdb: 12, is_certain: true }))]
    #[case("redis:7", "valkey/valkey:8", Some(Readable::No { rdb: 12, is_certain: false }))]
    #[case("valkey/valkey:9", "redis", Some(Readable::No { rdb: 80, is_certain: true }))]
    #[case("redis:8.6", "redis:8.2", Some(Readable::No { rdb: 13, is_certain: true }))]
    #[case("redis:8.10", "redis:8.8", Some(Readable::No { rdb: 15, is_certain: true }))]
    #[case("redis:8.10.1", "redis:8", Some(Readable::Yes))]
    #[case("redis:8.12", "redis:8.10", None)]
    #[case("redis:8.10", "redis:9", None)]
    #[case("redis", "redis:8.10", None)]
    #[case("redis@sha256:ab", "redis:7.0", None)]
    #[case("shop/redis:8", "redis:7.0", None)]
    fn the_tags_tell_whether_the_files_are_read(
        #[case] old: &str,
        #[case] new: &str,
        #[case] expected: Option<Readable>,
    ) {
        assert_eq!(ImageRef::parse(new).reads_files_of(&ImageRef::parse(old)), expected);
    }

    #[rstest]
    #[case("registry-1.docker.io/bitnami/redis:8.0", true)]
    #[case("bitnami/redis-exporter:1.67.0-debian-12-r0", true)]
    #[case("bitnami/redis:latest", false)]
    #[case("bitnami/redis:8.0@sha256:ab", false)]
    #[case("bitnamilegacy/redis:8.0", false)]
    #[case("mirror.example/bitnami/redis:8.0", false)]
    fn only_a_version_tag_on_docker_hub_is_withdrawn(#[case] image: &str, #[case] expected: bool) {
        assert_eq!(ImageRef::parse(image).withdrawn_to().is_some(), expected);
    }

    #[rstest]
    #[case("redis:6.2.14", "shutdown-timeout", true)]
    #[case("redis:6", "lazyfree-lazy-user-flush", false)]
    #[case("redis:7.0", "shutdown-timeout", false)]
    #[case("redis:6.0", "resolve-hostnames", true)]
    #[case("redis:6", "resolve-hostnames", false)]
    #[case("redis:7.2", "hide-user-data-from-log", true)]
    #[case("redis:7", "hide-user-data-from-log", false)]
    #[case("redis:8.0", "replica-full-sync-buffer-limit", false)]
    #[case("redis:alpine", "tls-auth-clients-user", false)]
    #[case("valkey/valkey:7.2", "server-cpulist", false)]
    fn a_setting_is_lacking_only_if_the_tag_is_surely_too_old(
        #[case] image: &str,
        #[case] setting: &str,
        #[case] lacks: bool,
    ) {
        assert_eq!(ImageRef::parse(image).lacks_setting(setting), lacks);
    }

    #[test]
    fn the_manual_has_each_data_format() {
        let page = std::fs::read_to_string("docs/reference/versions.md").expect("the page");
        for rows in VERSIONS.chunk_by(|one, next| one.rdb == next.rdb) {
            let Row { product, since: (major, minor), rdb, .. } = rows[0];
            assert!(
                page.contains(&format!("| {product:?} from {major}.{minor} | writes RDB {rdb}")),
                "{product:?} {major}.{minor}"
            );
        }
    }

    proptest::proptest! {
        #![proptest_config(crate::seeded(200))]

        #[test]
        fn every_image_reads_its_own_files(image in "(redis|valkey/valkey):[0-9.a-]{0,12}") {
            let image = ImageRef::parse(&image);
            assert!(image.versions()[0] <= image.versions()[1]);
            assert!(matches!(image.reads_files_of(&image), None | Some(Readable::Yes)));
        }
    }
}
