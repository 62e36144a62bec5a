//! Derives facts about an image from its tag, without pulling it: its data format, settings,
//! commands and bundled modules, and whether it was withdrawn.
//!
//! A floating tag such as `7` stands for a range of versions. `docs/contributing/versions.md` has the
//! sources of the tables.

use super::{ImageFamily, ImageRef};
use std::path::Path;

/// A version without its patch number: `(7, 2)` is 7.2.
type MajorMinor = (u32, u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Product {
    Redis,
    Valkey,
}

/// A row of [`VERSIONS`]. It covers the versions of a product from `since` until the next row. The
/// last row of a product covers only its own version, because later ones may differ.
struct VersionRow {
    product: Product,
    since: MajorMinor,
    /// The version of the snapshot format (RDB) that these versions write. They cannot read a
    /// higher one.
    rdb: u32,
    /// The settings that the previous row does not have, separated by spaces.
    new_settings: &'static str,
}

impl VersionRow {
    fn reads_files_of(&self, writer: &Self) -> bool {
        let shares_format = writer.product == self.product || writer.rdb <= LAST_COMMON_RDB;
        shares_format && writer.rdb <= self.rdb
    }
}

/// Builds a row of [`VERSIONS`] from the product, its first version, the RDB version and the new
/// settings.
const fn row(
    product: Product,
    since: MajorMinor,
    rdb: u32,
    new_settings: &'static str,
) -> VersionRow {
    VersionRow { product, since, rdb, new_settings }
}

const VERSIONS: &[VersionRow] = &[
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
    row(Product::Redis, (8, 12), 17, ""),
    row(Product::Valkey, (7, 2), 11, ""),
    row(Product::Valkey, (9, 0), 80, ""),
    row(Product::Valkey, (9, 2), 81, ""),
    row(Product::Valkey, (10, 0), 82, ""),
];

/// The settings that each version up to 7.0 introduced. The Redis of this machine, which may run in
/// place of an image, may have them although the image does not.
const EARLY_SETTINGS: &[(MajorMinor, &str)] = &[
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

/// The options of `sentinel` lines that each version up to 7.0 introduced.
const SENTINEL_OPTIONS: &[(MajorMinor, &str)] = &[
    ((6, 2), "announce-hostnames resolve-hostnames sentinel-pass sentinel-user"),
    ((7, 0), "master-reboot-down-after-period"),
];

/// The commands and subcommands that each version of Redis introduced.
const NEW_COMMANDS: &[(MajorMinor, &str)] = &[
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

/// The setting by which a node of a Redis Cluster refuses to start without TLS on its bus. It is on
/// by default from [`PROTECTED_BUS_SINCE`]. The latest patches of Redis 8.2 to 8.10 know it too.
pub const PROTECTED_BUS_SETTING: &str = "cluster-bus-port-protected-mode";
const PROTECTED_BUS_SINCE: MajorMinor = (8, 12);

/// For each line of Valkey that is older than a change of its image, the first patch that has the
/// change. Here `/data` got the mode 1777.
const VALKEY_OPEN_DATA_SINCE: &[(MajorMinor, u32)] =
    &[((7, 2), 12), ((8, 0), 7), ((8, 1), 6), ((9, 0), 3)];
/// Like [`VALKEY_OPEN_DATA_SINCE`], for tini as the first process.
const VALKEY_TINI_SINCE: &[(MajorMinor, u32)] =
    &[((7, 2), 14), ((8, 0), 11), ((8, 1), 10), ((9, 0), 6), ((9, 1), 2)];

/// The last RDB version that Redis and Valkey share.
const LAST_COMMON_RDB: u32 = 11;

/// From this major version on, the entry point of the official Redis image loads every module in
/// [`MODULE_FOLDER`].
const MODULES_SINCE: u32 = 8;
const MODULE_FOLDER: &str = "/usr/local/lib/redis/modules";
const MODULE_COMMAND_PREFIXES: [&str; 8] =
    ["BF.", "CF.", "CMS.", "FT.", "JSON.", "TDIGEST.", "TOPK.", "TS."];

/// A module that comes with the official Redis image.
struct BundledModule {
    file: &'static str,
    setting_prefixes: &'static [&'static str],
}

const MODULES: &[BundledModule] = &[
    BundledModule { file: "redisbloom.so", setting_prefixes: &["bf-", "cf-"] },
    BundledModule { file: "redisearch.so", setting_prefixes: &["search-"] },
    BundledModule { file: "redistimeseries.so", setting_prefixes: &["ts-"] },
    BundledModule { file: "rejson.so", setting_prefixes: &[] },
];

/// Owners on Docker Hub that keep only `latest`, each with the owner that has copies of the other
/// tags.
const WITHDRAWN: &[(&str, &str)] = &[("bitnami", "bitnamilegacy")];

/// Whether one image can read the data files of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileCompatibility {
    Yes,
    No {
        /// The RDB version that cannot be read.
        rdb: u32,
        /// False if the old tag may also stand for an earlier version, whose files can be read.
        is_certain: bool,
    },
}

impl ImageRef {
    /// Returns the settings that came after Redis 7.0, each with the first version that is known to
    /// have it.
    pub fn later_settings() -> impl Iterator<Item = (&'static str, MajorMinor)> {
        VERSIONS
            .iter()
            .flat_map(|row| row.new_settings.split_whitespace().map(|name| (name, row.since)))
    }

    /// Returns the oldest and the newest version that the tag may stand for. A number that the tag
    /// leaves open is 0 in the oldest and `u32::MAX` in the newest: `7` is any 7.x, and `latest` is
    /// any version.
    pub fn versions(&self) -> [MajorMinor; 2] {
        let mut numbers =
            self.version_in_tag().split('.').map_while(|number| number.parse::<u32>().ok());
        let major = numbers.next();
        let minor = numbers.next();

        let oldest = (major.unwrap_or(0), minor.unwrap_or(0));
        let newest = (major.unwrap_or(u32::MAX), minor.unwrap_or(u32::MAX));
        [oldest, newest]
    }

    fn newest_version(&self) -> MajorMinor {
        let [_, newest] = self.versions();
        newest
    }

    /// Returns the tag up to its first dash: `7.2` of `7.2-alpine`. Empty if there is no tag.
    fn version_in_tag(&self) -> &str {
        self.tag.as_deref().and_then(|tag| tag.split('-').next()).unwrap_or_default()
    }

    /// Returns the rows of the image's product up to `version`. There are none for an unknown
    /// image, or for a digest without a version.
    fn rows_up_to(
        &self,
        version: MajorMinor,
    ) -> impl DoubleEndedIterator<Item = &'static VersionRow> {
        // Without a version, as in `redis:latest`, the image is the newest one, unless a digest
        // pins some build. Redis Stack always needs a version.
        let is_known_image = match self.family() {
            None => false,
            Some(ImageFamily::Stack) => self.major().is_some(),
            Some(_) => self.major().is_some() || self.digest.is_none(),
        };
        let product =
            if self.base().starts_with("valkey") { Product::Valkey } else { Product::Redis };

        VERSIONS
            .iter()
            .filter(move |row| is_known_image && row.product == product && row.since <= version)
    }

    /// Whether `version` is later than the last row of the image's product.
    fn is_after_last_row(&self, version: MajorMinor) -> bool {
        let any_version = (u32::MAX, 0);
        self.rows_up_to(any_version).next_back().is_some_and(|last| last.since < version)
    }

    /// Whether this image, with its default settings, reads the data files of `old`. `None` if the
    /// tags do not show that.
    pub fn reads_files_of(&self, old: &Self) -> Option<FileCompatibility> {
        let [oldest_reader, newest_reader] = self.versions();
        let [oldest_writer, newest_writer] = old.versions();
        if self.is_after_last_row(oldest_reader) || old.is_after_last_row(oldest_writer) {
            return None;
        }

        let reader_row = self.rows_up_to(newest_reader).next_back()?;
        let newest_writer_row = old.rows_up_to(newest_writer).next_back()?;
        if reader_row.reads_files_of(newest_writer_row) {
            // An old tag such as `latest` may stand for a version after the table, whose format is
            // unknown.
            let writer_may_be_newer =
                old.is_after_last_row(newest_writer) && newest_writer > newest_reader;
            return if writer_may_be_newer { None } else { Some(FileCompatibility::Yes) };
        }

        // Going from `7.4` to `7.2` fails for certain. Going from `7` to `7.2` fails only if the
        // old image was 7.4 or later.
        if let Some(oldest_writer_row) = old.rows_up_to(oldest_writer).next_back()
            && !reader_row.reads_files_of(oldest_writer_row)
        {
            return Some(FileCompatibility::No { rdb: oldest_writer_row.rdb, is_certain: true });
        }
        Some(FileCompatibility::No { rdb: newest_writer_row.rdb, is_certain: false })
    }

    fn bundled_modules(&self) -> &'static [BundledModule] {
        let newest @ (newest_major, _) = self.newest_version();
        let is_recent_redis =
            self.family() == Some(ImageFamily::Redis) && newest_major >= MODULES_SINCE;
        // A digest without a version has no rows, and may be an old build.
        let is_in_table = self.rows_up_to(newest).next().is_some();
        if is_recent_redis && is_in_table { MODULES } else { &[] }
    }

    pub fn has_modules(&self) -> bool {
        !self.bundled_modules().is_empty()
    }

    pub fn is_alpine(&self) -> bool {
        self.tag.as_deref().is_some_and(|tag| tag.contains("alpine"))
    }

    /// Whether the image declares `/data` as a volume. `None` if that is not known, or depends on
    /// when the image was built.
    pub fn declares_data_volume(&self) -> Option<bool> {
        let family = self.family()?;
        if self.digest.is_some() && self.major().is_none() {
            return None;
        }

        let [oldest, newest] = self.versions();
        let (newest_major, _) = newest;
        let has_patch_number = self.version_in_tag().matches('.').count() >= 2;
        // A tag without a patch number, such as `8`, moves on to newer builds.
        let is_rebuilt = self.digest.is_none() && !has_patch_number;
        // Redis up to 7 declares the volume. Current builds of Redis 8 and Valkey do not. For Redis
        // 8.0 to 8.2, and for exact versions of Valkey before 9, it is unknown.
        match family {
            ImageFamily::Redis if newest_major < 8 => Some(true),
            ImageFamily::Redis if oldest > (8, 2) || (is_rebuilt && newest > (8, 2)) => Some(false),
            ImageFamily::Valkey if newest_major >= 9 || is_rebuilt => Some(false),
            _ => None,
        }
    }

    /// Whether every user may write to the image's `/data`.
    pub fn has_open_data_directory(&self) -> bool {
        self.is_valkey_since(VALKEY_OPEN_DATA_SINCE)
    }

    /// Whether the image's entry point makes tini the first process.
    pub fn starts_with_tini(&self) -> bool {
        self.is_valkey_since(VALKEY_TINI_SINCE)
    }

    /// Whether this is the official Valkey image, and its tag names no patch before the first one
    /// of its line.
    fn is_valkey_since(&self, first_patches: &[(MajorMinor, u32)]) -> bool {
        let patch = self.version_in_tag().split('.').nth(2).and_then(|it| it.parse::<u32>().ok());
        let is_older = first_patches.iter().any(|(line, first)| {
            *line == self.newest_version() && patch.is_some_and(|patch| patch < *first)
        });
        self.family() == Some(ImageFamily::Valkey) && !is_older
    }

    /// Whether a pull of the image gives a Redis with [`PROTECTED_BUS_SETTING`] on by default.
    pub fn protects_cluster_bus(&self) -> bool {
        let [oldest, newest] = self.versions();
        let pulled = if self.digest.is_some() { oldest } else { newest };
        self.family() == Some(ImageFamily::Redis) && pulled >= PROTECTED_BUS_SINCE
    }

    /// Whether the tag floats to versions whose settings the tables do not list.
    pub fn may_have_unlisted_settings(&self) -> bool {
        let [oldest, newest] = self.versions();
        let is_valkey = self.family() == Some(ImageFamily::Valkey);
        oldest != newest && (is_valkey || self.is_after_last_row(newest))
    }

    /// Whether the image may have a command that a plain Redis 7.0 lacks. `is_known_command` says
    /// that some version of Redis has a command of this name.
    pub fn may_have_command_after_7_0(&self, name: &str, is_known_command: bool) -> bool {
        // A name such as `JSON.SET` belongs to a module.
        if name.contains('.') {
            return self.has_modules()
                && MODULE_COMMAND_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        }

        let newest = self.newest_version();
        if let Some(since) = first_version_with(name) {
            return since > (7, 0) && since <= newest;
        }

        // A known command that the table does not list is an old one, which 7.0 has. An unknown one
        // may come from a version that is later than the table.
        let last_in_table =
            if self.family() == Some(ImageFamily::Valkey) { (7, 2) } else { (8, 2) };
        let looks_like_command =
            name.chars().all(|letter| letter.is_ascii_uppercase() || letter == '-');
        !is_known_command && newest > last_in_table && looks_like_command
    }

    /// Whether the command came after every version that the tag may stand for.
    pub fn lacks_command(&self, name: &str) -> bool {
        first_version_with(name).is_some_and(|since| since > self.newest_version())
    }

    /// Whether the image is the official Redis, and the setting came after every version that the
    /// tag may stand for.
    pub fn lacks_setting(&self, name: &str) -> bool {
        if self.family() != Some(ImageFamily::Redis) {
            return false;
        }

        let newest = self.newest_version();
        let lacks_early_setting = EARLY_SETTINGS
            .iter()
            .chain(SENTINEL_OPTIONS)
            .any(|(since, names)| is_listed(name, names) && newest < *since);

        // A version between two rows may already have a setting of the later row, as 8.0 may have
        // one of 8.2. Only versions up to that of the previous row certainly lack it.
        let mut consecutive_rows = VERSIONS.iter().zip(&VERSIONS[1..]);
        let lacks_later_setting = consecutive_rows
            .any(|(previous, row)| is_listed(name, row.new_settings) && newest <= previous.since);

        lacks_early_setting || lacks_later_setting
    }

    /// Whether the image may have this setting, which a plain Redis 7.0 lacks.
    pub fn may_have_setting_after_7_0(&self, name: &str) -> bool {
        self.may_have_setting_after_oldest_version(name)
            || self.rows_up_to(self.newest_version()).any(|row| is_listed(name, row.new_settings))
    }

    /// Whether the image's entry point loads the module at this path.
    pub fn loads_module(&self, path: &str) -> bool {
        self.bundled_modules()
            .iter()
            .any(|module| Path::new(MODULE_FOLDER).join(module.file) == Path::new(path))
    }

    /// Whether the image may have this setting, although a plain Redis of the tag's oldest version
    /// refuses it. For example, `redis:7` may be 7.2 and have `locale-collate`, which 7.0 lacks.
    /// The settings of bundled modules count too.
    pub fn may_have_setting_after_oldest_version(&self, name: &str) -> bool {
        let [oldest, newest] = self.versions();
        let came_after_oldest = self
            .rows_up_to(newest)
            .any(|row| row.since > oldest && row.new_settings.split(' ').any(|new| new == name));
        let came_with_patch = name == PROTECTED_BUS_SETTING
            && self.family() == Some(ImageFamily::Redis)
            && newest >= (8, 2);
        if came_after_oldest || came_with_patch {
            return true;
        }

        self.bundled_modules()
            .iter()
            .flat_map(|module| module.setting_prefixes)
            .any(|prefix| name.starts_with(prefix))
    }

    /// Returns the copy of the image if its tag was withdrawn, and `None` otherwise.
    pub fn copy_if_withdrawn(&self) -> Option<Self> {
        // A mirror may still have the tag, and a digest needs no tag.
        let is_on_docker_hub = ["docker.io", "registry-1.docker.io", "registry.hub.docker.com"]
            .contains(&self.registry.as_str());
        let is_pulled_by_version_tag = self.digest.is_none() && self.major().is_some();
        if !is_on_docker_hub || !is_pulled_by_version_tag {
            return None;
        }

        let (owner, name) = self.repository.split_once('/')?;
        let (_, new_owner) = WITHDRAWN.iter().find(|(old_owner, _)| *old_owner == owner)?;
        Some(Self { repository: format!("{new_owner}/{name}"), ..self.clone() })
    }
}

/// Returns the version that introduced a command, or `None` if [`NEW_COMMANDS`] does not list it.
fn first_version_with(command: &str) -> Option<MajorMinor> {
    NEW_COMMANDS.iter().find(|(_, names)| is_listed(command, names)).map(|(since, _)| *since)
}

/// Whether `name` is one of the space-separated `names`.
fn is_listed(name: &str, names: &str) -> bool {
    names.split_whitespace().any(|listed| listed == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("redis:7.2", "valkey/valkey:9-alpine", Some(FileCompatibility::Yes))]
    #[case("valkey/valkey:8.1", "redis:7.2", Some(FileCompatibility::Yes))]
    #[case("redis:8.2", "redis:7-alpine3.20", Some(FileCompatibility::Yes))]
    #[case("redis:8", "valkey/valkey:9", Some(FileCompatibility::No { rdb: 12, is_certain: true }))]
    #[case("bitnami/redis:7.4.1-debian-12-r0", "bitnami/valkey", Some(FileCompatibility::No { rdb: 12, is_certain: true }))]
    #[case("redis:7", "valkey/valkey:8", Some(FileCompatibility::No { rdb: 12, is_certain: false }))]
    #[case("valkey/valkey:9", "redis", Some(FileCompatibility::No { rdb: 80, is_certain: true }))]
    #[case("redis:8.6", "redis:8.2", Some(FileCompatibility::No { rdb: 13, is_certain: true }))]
    #[case("redis:8.10", "redis:8.8", Some(FileCompatibility::No { rdb: 15, is_certain: true }))]
    #[case("redis:8.10.1", "redis:8", Some(FileCompatibility::Yes))]
    #[case("redis:8.12", "redis:8.10", Some(FileCompatibility::No { rdb: 17, is_certain: true }))]
    #[case("redis:8.14", "redis:8.12", None)]
    #[case("redis:8.10", "redis:9", None)]
    #[case("redis", "redis:8.12", None)]
    #[case("redis@sha256:ab", "redis:7.0", None)]
    #[case("shop/redis:8", "redis:7.0", None)]
    fn the_tags_tell_whether_the_files_are_read(
        #[case] old: &str,
        #[case] new: &str,
        #[case] expected: Option<FileCompatibility>,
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
        assert_eq!(ImageRef::parse(image).copy_if_withdrawn().is_some(), expected);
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

    #[rstest]
    #[case("valkey/valkey", [true, true])]
    #[case("valkey/valkey:8.1-alpine", [true, true])]
    #[case("valkey/valkey:8.1.5", [false, false])]
    #[case("valkey/valkey:9.1.0-alpine", [true, false])]
    #[case("valkey/valkey:9.2.0", [true, true])]
    #[case("redis:8", [false, false])]
    fn only_an_old_patch_of_valkey_has_the_old_image(
        #[case] image: &str,
        #[case] expected: [bool; 2],
    ) {
        let image = ImageRef::parse(image);
        assert_eq!([image.has_open_data_directory(), image.starts_with_tini()], expected);
    }

    #[rstest]
    #[case("redis:8.12.1", true)]
    #[case("redis:8-alpine", true)]
    #[case("redis", true)]
    #[case("redis:8@sha256:ab", false)]
    #[case("redis:8.10", false)]
    #[case("valkey/valkey:9", false)]
    fn a_floating_tag_has_the_protected_bus(#[case] image: &str, #[case] expected: bool) {
        assert_eq!(ImageRef::parse(image).protects_cluster_bus(), expected);
    }

    #[test]
    fn the_manual_has_each_data_format() {
        let page = redis_conformance_testing::read("docs/contributing/versions.md");
        for rows in VERSIONS.chunk_by(|one, next| one.rdb == next.rdb) {
            let VersionRow { product, since: (major, minor), rdb, .. } = rows[0];
            assert!(
                page.contains(&format!("| {product:?} from {major}.{minor} | writes RDB {rdb}")),
                "{product:?} {major}.{minor}"
            );
        }
    }

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(200))]

        #[test]
        fn every_image_reads_its_own_files(image in "(redis|valkey/valkey):[0-9.a-]{0,12}") {
            let image = ImageRef::parse(&image);
            assert!(image.versions()[0] <= image.versions()[1]);
            assert!(matches!(image.reads_files_of(&image), None | Some(FileCompatibility::Yes)));
        }
    }
}
