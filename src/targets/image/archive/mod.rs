//! Images as archives: one file that is an OCI image layout and a `docker load` archive at once.
//!
//! Docker, `kind load image-archive`, `k3d image import` and `ctr images import` take it, where
//! nothing can be pulled. The same programs make the same bytes.

mod elf;
mod layer;
mod libraries;
mod program;
pub(super) mod tools;

use super::{Image, reference};
use crate::targets::image_store::STANDS_FOR;
use layer::Layer;
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};
use std::{
    collections::BTreeMap,
    env,
    fs::{self, File},
    io::{self, BufWriter, Write},
    path::{Path, PathBuf},
};
use tar::{Builder, EntryType, Header};

const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar";
/// When everything was made: no clock may change the bytes.
const CREATED: &str = "1970-01-01T00:00:00Z";
/// Says of an image, wherever it turns up, that it is none of a registry's.
const FIXTURE: &str = "redis-conformance.io/fixture";

/// Mode, uid and gid.
type Rights = (u32, u32, u32);

/// What was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Archived {
    /// The image's name in full, as containerd and the kubelet know it:
    /// `docker.io/library/redis:7-alpine`.
    pub name: String,
    /// The digest of its configuration, which is Docker's and the kubelet's id of the image:
    /// `sha256:…`.
    pub id: String,
    /// The archive's bytes.
    pub length: u64,
}

/// Why there is no archive.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// An image cannot be called that.
    #[error("no image of this machine's programs can be called {reference}: {reason}")]
    Reference {
        /// As it was given.
        reference: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// A program, or a library of one, is not there or is not for us to read.
    #[error("the program {} cannot be read", path.display())]
    Unreadable {
        /// Where it should lie.
        path: PathBuf,
        /// The system's words.
        #[source]
        cause: io::Error,
    },
    /// A program that would not run.
    #[error("the program {} cannot be put into an image: {reason}", path.display())]
    Unusable {
        /// The program.
        path: PathBuf,
        /// Why, and what would help.
        reason: String,
    },
    /// The archive's file.
    #[error("the archive {} cannot be written", path.display())]
    Unwritable {
        /// The file.
        path: PathBuf,
        /// The system's words.
        #[source]
        cause: io::Error,
    },
}

/// Writes an archive of `image`, called `reference`, to `file`; `tools` is a busybox that gives it
/// a shell. Blocks for seconds where programs are large.
///
/// # Errors
/// [`ArchiveError`]; a file that was there before is then still what it was.
pub fn write(
    image: &Image,
    reference: &str,
    tools: Option<&Path>,
    file: &Path,
) -> Result<Archived, ArchiveError> {
    Contents::of(image, reference, tools, None, file)?.write()
}

/// Everything that the archive holds.
pub(in crate::targets) struct Contents {
    file: PathBuf,
    name: String,
    /// The digest of the configuration.
    id: String,
    /// The lower layer, if the image has a program in common with others. Remove it to leave it out
    /// of the archive; the manifest still names it.
    pub(in crate::targets) shared: Option<Digested>,
    layer: Digested,
    /// All but the layers, by their paths.
    files: BTreeMap<String, Vec<u8>>,
}

/// A layer and its digest. Its content is too large to be kept.
pub(in crate::targets) struct Digested {
    layer: Layer,
    blob: Blob,
}

impl Digested {
    fn of(layer: Layer) -> io::Result<Self> {
        let mut through = Digesting::new(io::sink());
        layer.write(&mut through)?;
        Ok(Self { layer, blob: through.finish() })
    }

    pub(in crate::targets) fn digest(&self) -> String {
        self.blob.digest()
    }

    fn append(&self, archive: &mut impl Write) -> io::Result<()> {
        let mut header = header(EntryType::Regular, (0o644, 0, 0), self.blob.length);
        header.set_path(self.blob.path())?;
        header.set_cksum();
        archive.write_all(header.as_bytes())?;
        let mut through = Digesting::new(archive);
        // A layer is a whole number of blocks, so that nothing comes after it.
        self.layer.write(&mut through)?;
        if through.finish() != self.blob {
            return Err(io::Error::other("a program changed while it was read; try again"));
        }
        Ok(())
    }
}

/// Something that is called by its content's digest.
#[derive(PartialEq)]
struct Blob {
    digest: String,
    length: u64,
}

impl Blob {
    fn digest(&self) -> String {
        format!("sha256:{}", self.digest)
    }

    fn path(&self) -> String {
        format!("blobs/sha256/{}", self.digest)
    }

    fn descriptor(&self, media_type: &str) -> Value {
        json!({ "mediaType": media_type, "digest": self.digest(), "size": self.length })
    }
}

impl Contents {
    /// Lays out the archive `file`. If the image has the program `shared`, that gets a layer which
    /// is the same in every image.
    pub(in crate::targets) fn of(
        image: &Image,
        reference: &str,
        tools: Option<&Path>,
        shared: Option<&Path>,
        file: &Path,
    ) -> Result<Self, ArchiveError> {
        let names = reference::names(reference).map_err(|reason| ArchiveError::Reference {
            reference: reference.to_owned(),
            reason,
        })?;
        let unwritable = |cause| ArchiveError::Unwritable { path: file.to_path_buf(), cause };
        if fs::metadata(file).is_ok_and(|metadata| !metadata.is_file()) {
            return Err(unwritable(io::Error::other("it is no regular file")));
        }
        let mut layer = Layer::of(image, tools)?;
        let shared = shared.map_or(Ok(None), |program| layer.split_off(program))?;
        let shared = shared.map(Digested::of).transpose().map_err(unwritable)?;
        let layer = Digested::of(layer).map_err(unwritable)?;
        let layers = || shared.iter().chain([&layer]);
        let mut files = BTreeMap::new();
        let mut add = |value: &Value| {
            let content = value.to_string().into_bytes();
            let blob = Blob {
                digest: format!("{:x}", Sha256::digest(&content)),
                length: content.len() as u64,
            };
            files.insert(blob.path(), content);
            blob
        };
        let config =
            add(&configuration(image, &names, &layers().map(Digested::digest).collect::<Vec<_>>()));
        let manifest = add(&json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": config.descriptor(CONFIG),
            "layers": layers().map(|layer| layer.blob.descriptor(LAYER)).collect::<Value>(),
        }));
        let mut described = manifest.descriptor(MANIFEST);
        described["annotations"] = json!({
            "io.containerd.image.name": names.full,
            "org.opencontainers.image.ref.name": names.tag,
        });
        described["platform"] = json!({ "architecture": architecture(), "os": "linux" });
        let index = json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": [described] });
        // As `docker save` has it since Docker 25.
        let docker = json!([{
            "Config": config.path(),
            "RepoTags": [names.familiar],
            "Layers": layers().map(|layer| layer.blob.path()).collect::<Value>(),
            "LayerSources": layers().map(|layer| (layer.digest(), layer.blob.descriptor(LAYER))).collect::<Value>(),
        }]);
        let layout = json!({ "imageLayoutVersion": "1.0.0" });
        let beside = [("index.json", index), ("manifest.json", docker), ("oci-layout", layout)];
        files.extend(beside.map(|(name, value)| (name.to_owned(), value.to_string().into_bytes())));
        Ok(Self {
            file: file.to_path_buf(),
            name: names.full,
            id: config.digest(),
            shared,
            layer,
            files,
        })
    }

    pub(in crate::targets) fn write(self) -> Result<Archived, ArchiveError> {
        // A reader sees the whole archive or none. A link stays one.
        let place = fs::canonicalize(&self.file).unwrap_or_else(|_| self.file.clone());
        let mut partial = place.clone().into_os_string();
        partial.push(".part");
        let written =
            File::create(&partial).and_then(|out| self.write_to(out)).and_then(|length| {
                fs::rename(&partial, &place)?;
                Ok(length)
            });
        match written {
            Ok(length) => Ok(Archived { name: self.name, id: self.id, length }),
            Err(cause) => {
                // What was written of it is of no use; that it cannot be removed is no news
                // besides.
                let _ = fs::remove_file(&partial);
                Err(ArchiveError::Unwritable { path: self.file, cause })
            }
        }
    }

    /// Writes the archive, blobs first.
    fn write_to(&self, out: File) -> io::Result<u64> {
        let mut archive = Builder::new(BufWriter::new(out));
        for directory in ["blobs/", "blobs/sha256/"] {
            archive.append_data(
                &mut header(EntryType::Directory, (0o755, 0, 0), 0),
                directory,
                io::empty(),
            )?;
        }
        for layer in self.shared.iter().chain([&self.layer]) {
            layer.append(archive.get_mut())?;
        }
        for (path, content) in &self.files {
            archive.append_data(
                &mut header(EntryType::Regular, (0o644, 0, 0), content.len() as u64),
                path,
                content.as_slice(),
            )?;
        }
        let out = archive.into_inner()?.into_inner().map_err(io::IntoInnerError::into_error)?;
        Ok(out.metadata()?.len())
    }
}

/// How the image is run, as `docker inspect` shows it.
fn configuration(image: &Image, names: &reference::Names, layers: &[String]) -> Value {
    let mut config = Map::new();
    if image.user != (0, 0) {
        config.insert("User".into(), format!("{}:{}", image.user.0, image.user.1).into());
    }
    let environment: Vec<String> =
        image.environment.iter().map(|(name, value)| format!("{name}={value}")).collect();
    config.insert("Env".into(), json!(environment));
    config.insert("Entrypoint".into(), json!(image.entrypoint));
    config.insert("Cmd".into(), json!(image.command));
    config.insert("WorkingDir".into(), json!(image.directory));
    let volumes = image.volumes_of_stand_in(&crate::manifest::ImageRef::parse(&names.full));
    if !volumes.is_empty() {
        let volumes: Map<String, Value> =
            volumes.iter().map(|path| (path.display().to_string(), json!({}))).collect();
        config.insert("Volumes".into(), Value::Object(volumes));
    }
    let mut labels = json!({ STANDS_FOR: names.familiar });
    if let Some(fixture) = image.fixture {
        labels[FIXTURE] = fixture.into();
    }
    config.insert("Labels".into(), labels);
    json!({
        "architecture": architecture(),
        "config": config,
        // Docker Compose 1 looks here for the volumes that a recreated container keeps.
        "container_config": { "Volumes": config.get("Volumes") },
        "created": CREATED,
        "history": [{ "created": CREATED, "created_by": format!("redis-conformance image {}", names.familiar) }],
        "os": "linux",
        "rootfs": { "type": "layers", "diff_ids": layers },
    })
}

/// This machine's architecture in Go's words, which images use.
fn architecture() -> &'static str {
    match env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "x86" => "386",
        "powerpc64" => "ppc64le",
        "loongarch64" => "loong64",
        same => same,
    }
}

/// An entry without a time.
fn header(kind: EntryType, (mode, uid, gid): Rights, length: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_uid(uid.into());
    header.set_gid(gid.into());
    header.set_mtime(0);
    header.set_size(length);
    header
}

/// Takes the digest of what goes through, and counts it.
struct Digesting<W> {
    out: W,
    hash: Sha256,
    length: u64,
}

impl<W: Write> Digesting<W> {
    fn new(out: W) -> Self {
        Self { out, hash: Sha256::new(), length: 0 }
    }

    fn finish(self) -> Blob {
        Blob { digest: format!("{:x}", self.hash.finalize()), length: self.length }
    }
}

impl<W: Write> Write for Digesting<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.out.write(bytes)?;
        self.hash.update(&bytes[..count]);
        self.length += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests;
