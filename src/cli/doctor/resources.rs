//! The checks of `doctor` for resources: container images, the installed programs that can run in
//! place of images, cores, open files and disk space.

use super::{super::CliArguments, DoctorRow};
use redis_conformance_base::{
    host::{
        Host, HostCheckStatus,
        programs::{ProgramVersion, installed},
    },
    open_files,
    remedy::Os,
};
use redis_conformance_evidence::free_mebibytes;
use redis_conformance_images::{Programs, cache, is_without_registries};
use redis_conformance_local::node;
use redis_conformance_registry::Store;
use redis_conformance_systems::BUILT_INS;
use std::{collections::BTreeMap, path::Path, thread::available_parallelism};

/// Runs the checks, and returns one row of output for each.
pub(super) fn rows(host: &dyn Host, arguments: &CliArguments) -> Vec<DoctorRow> {
    let mut rows = Vec::new();
    // On other systems, pods run inside a Docker container that has its own programs and images.
    if host.os() == Os::Linux {
        rows.push(optional_row(
            "images",
            "pods run the images that the manifests name",
            check_images(arguments),
        ));
        rows.extend(check_image_substitutes(host));
    }
    rows.push(optional_row("cores", "scenarios run at the same time", check_cores()));
    rows.push(optional_row(
        "open files",
        "scenarios run at the same time, and Redis takes 10000 clients",
        check_open_files(),
    ));
    rows.push(DoctorRow {
        is_required: true,
        ..optional_row("disk", "volumes of the pods and evidence", check_disk())
    });
    rows
}

fn optional_row(name: &'static str, purpose: &'static str, status: HostCheckStatus) -> DoctorRow {
    DoctorRow { name, purpose, is_required: false, status }
}

/// Checks the programs of this machine that can run in place of images.
fn check_image_substitutes(host: &dyn Host) -> [DoctorRow; 6] {
    let programs = Programs::new(BUILT_INS, &BTreeMap::new());
    let postgres = check_postgres(&programs);
    let any_version = ProgramVersion(0, 0);
    let redis_7_2 = check_redis_servers(
        &programs,
        ProgramVersion(7, 2),
        "`ci/bootstrap --all` in a checkout of redis-conformance, which installs Redis 8.8",
    );
    [
        required_without_registries(
            "redis-server",
            "runs in the pods if no image comes from a registry",
            check_redis_servers(&programs, any_version, &apt_command("redis-server")),
        ),
        required_without_registries(
            "redis-cli",
            "probes and runbooks call it if no image comes from a registry",
            check_program(host, "redis-cli", "redis-tools"),
        ),
        optional_row("redis 7.2", "manifests that need Redis 7.2 or later", redis_7_2),
        optional_row(
            "exporter",
            "the metrics exporter beside Redis",
            check_program(host, "prometheus-redis-exporter", "prometheus-redis-exporter"),
        ),
        optional_row(
            "postgresql",
            "the databases of tenants, which some guarantees need",
            postgres,
        ),
        optional_row(
            "promtool",
            "tests alerts and the queries of dashboards",
            check_program(host, "promtool", "prometheus"),
        ),
    ]
}

/// Returns a row that is required only if pulling images from registries is turned off.
fn required_without_registries(
    name: &'static str,
    purpose: &'static str,
    status: HostCheckStatus,
) -> DoctorRow {
    DoctorRow { name, purpose, is_required: is_without_registries(), status }
}

fn apt_command(package: &str) -> String {
    format!("`sudo apt-get install {package}`")
}

/// Checks that the program `name` is installed. `package` is the Debian package that provides it.
fn check_program(host: &dyn Host, name: &str, package: &str) -> HostCheckStatus {
    installed(host, name, &["--version"], &apt_command(package))
}

/// Lists the installed Redis servers of version `oldest` or later. A server whose version cannot be
/// parsed is listed too.
fn check_redis_servers(
    programs: &Programs,
    oldest: ProgramVersion,
    install_command: &str,
) -> HostCheckStatus {
    let remedy = format!("install it with {install_command}");
    let servers = match programs.redis_servers() {
        Ok(servers) => servers,
        Err(missing) => return HostCheckStatus::fails(missing.reason, remedy),
    };

    let new_enough: Vec<String> = servers
        .iter()
        .filter(|(version_text, _)| {
            ProgramVersion::find(version_text).is_none_or(|(version, _)| version >= oldest)
        })
        .map(|(version, path)| format!("{version} at {}", path.display()))
        .collect();
    if new_enough.is_empty() {
        HostCheckStatus::fails("each redis-server is older", remedy)
    } else {
        HostCheckStatus::Works(new_enough.join(", "))
    }
}

/// Checks that installed programs can run in place of the `postgres` image. The path of one of them
/// is enough to show which installation was found.
fn check_postgres(programs: &Programs) -> HostCheckStatus {
    match programs.image("postgres") {
        Ok(image) => {
            let path = image.programs.values().next_back();
            HostCheckStatus::Works(path.map_or_default(|path| path.display().to_string()))
        }
        Err(missing) => HostCheckStatus::fails(
            missing.reason,
            format!("install it with {}", apt_command("postgresql")),
        ),
    }
}

/// Reports where images come from and where they are cached, without contacting a registry.
fn check_images(arguments: &CliArguments) -> HostCheckStatus {
    if is_without_registries() {
        return HostCheckStatus::fails(
            "from no registry: REDIS_CONFORMANCE_WITHOUT_REGISTRY is set",
            "run `unset REDIS_CONFORMANCE_WITHOUT_REGISTRY`",
        );
    }
    let registries = match arguments.config() {
        Ok(config) => config.registries,
        Err(problem) => {
            return HostCheckStatus::fails(problem.error.to_string(), "correct the config file");
        }
    };

    let source = if registries.offline {
        "only those pulled before (registries.offline)"
    } else {
        "from registries"
    };
    let mirrors: String = registries
        .mirrors
        .iter()
        .map(|(registry, mirror)| format!(", {registry} from {mirror}"))
        .collect();
    let cached = cache().and_then(|folder| Ok((Store::open(&folder)?.list()?.len(), folder)));
    match cached {
        Ok((image_count, folder)) => HostCheckStatus::Works(format!(
            "{source}{mirrors}; {image_count} in {}",
            folder.display()
        )),
        Err(error) => HostCheckStatus::fails(
            format!("they cannot be kept: {error}"),
            "name a folder for images in XDG_CACHE_HOME",
        ),
    }
}

fn check_cores() -> HostCheckStatus {
    match available_parallelism() {
        Ok(cores) if cores.get() >= 2 => HostCheckStatus::Works(cores.to_string()),
        Ok(cores) => {
            HostCheckStatus::fails(cores.to_string(), "use two or more cores, or add `--jobs 2`")
        }
        Err(error) => HostCheckStatus::Unknown(error.to_string()),
    }
}

fn check_open_files() -> HostCheckStatus {
    match open_files::limit() {
        limit if limit >= open_files::SUFFICIENT_LIMIT => HostCheckStatus::Works(limit.to_string()),
        limit => HostCheckStatus::fails(
            format!(
                "the hard limit is {limit}, enough for `--jobs {}`",
                open_files::max_parallel_jobs()
            ),
            open_files::REMEDY,
        ),
    }
}

/// Checks the free space for the volumes of pods, and in the current folder for the evidence (the
/// logs and other files that a run keeps).
fn check_disk() -> HostCheckStatus {
    const MIN_VOLUMES_MIB: u64 = 512;
    const MIN_EVIDENCE_MIB: u64 = 64;
    const REMEDY: &str = "free some disk space, or use a folder on another disk: TMPDIR for \
                          volumes, --evidence for evidence";

    let free =
        |path: &Path| free_mebibytes(path).map_err(|error| format!("{}: {error}", path.display()));
    let volumes_folder = match node::folder_of_runs() {
        Ok(folder) => folder,
        Err(reason) => return HostCheckStatus::fails(reason, REMEDY),
    };
    match (free(&volumes_folder), free(Path::new("."))) {
        (Ok(volumes_mib), Ok(evidence_mib))
            if volumes_mib >= MIN_VOLUMES_MIB && evidence_mib >= MIN_EVIDENCE_MIB =>
        {
            HostCheckStatus::Works(format!(
                "{volumes_mib} MiB in {}, {evidence_mib} MiB here",
                volumes_folder.display()
            ))
        }
        (Ok(volumes_mib), Ok(evidence_mib)) => HostCheckStatus::fails(
            format!(
                "{volumes_mib} MiB in {} (512 wanted), {evidence_mib} MiB here (64 wanted)",
                volumes_folder.display()
            ),
            REMEDY,
        ),
        (Err(reason), _) | (_, Err(reason)) => HostCheckStatus::fails(reason, REMEDY),
    }
}
