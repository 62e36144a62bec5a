//! Writes a stand-in image to a file that is both an OCI image layout and a `docker load` archive.
//!
//! Docker, `kind load image-archive`, `k3d image import` and `ctr images import` all accept the
//! file, which helps where nothing can be pulled. The same programs always produce the same bytes.

mod elf;
mod layer;
mod libraries;
mod program;
pub(super) mod tools;

use super::{Image, reference};
use layer::Layer;
use redis_conformance_registry::STANDS_FOR;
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

// The OCI media types.
const INDEX_TYPE: &str = "application/vnd.oci.image.index.v1+json";
const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG_TYPE: &str = "application/vnd.oci.image.config.v1+json";
const LAYER_TYPE: &str = "application/vnd.oci.image.layer.v1.tar";

/// A fixed creation time, so that the archive is reproducible.
const CREATED: &str = "1970-01-01T00:00:00Z";
/// The label that marks an image as one of the example servers that are part of this program, and
/// not an image from a registry.
const FIXTURE_LABEL: &str = "redis-conformance.io/fixture";

/// The mode, uid and gid of a file or directory.
type ModeAndOwner = (u32, u32, u32);

const DEFAULT_FILE: ModeAndOwner = (0o644, 0, 0);
const DEFAULT_DIRECTORY: ModeAndOwner = (0o755, 0, 0);

/// A description of an archive that was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Archived {
    /// The image's full name, as containerd and the kubelet use it:
    /// `docker.io/library/redis:7-alpine`.
    pub name: String,
    /// The digest of the image's configuration (`sha256:…`). Docker and the kubelet use it as the
    /// image's id.
    pub id: String,
    /// The size of the archive in bytes.
    pub length: u64,
}

/// The reason why an archive could not be written.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// The reference is not a valid name for an image.
    #[error("no image of this machine's programs can be called {reference}: {reason}")]
    Reference {
        /// The reference as it was given.
        reference: String,
        /// The rule that the reference breaks.
        reason: &'static str,
    },
    /// A program or one of its libraries is missing or unreadable.
    #[error("the program {} cannot be read", path.display())]
    Unreadable {
        /// The path of the program or library.
        path: PathBuf,
        /// The error from the operating system.
        #[source]
        cause: io::Error,
    },
    /// A program would not run in the image.
    #[error("the program {} cannot be put into an image: {reason}", path.display())]
    Unusable {
        /// The path of the program.
        path: PathBuf,
        /// Why it would not run, and what to do.
        reason: String,
    },
    /// The archive could not be written to its file.
    #[error("the archive {} cannot be written", path.display())]
    Unwritable {
        /// The path of the archive.
        path: PathBuf,
        /// The error from the operating system.
        #[source]
        cause: io::Error,
    },
}

/// Writes an archive of `image` to `file`, under the name `reference`.
///
/// `tools` is the path of a BusyBox that gives the image a shell. The call blocks for seconds if
/// the programs are large.
///
/// # Errors
/// See [`ArchiveError`]. After an error, an existing `file` is unchanged.
pub fn write(
    image: &Image,
    reference: &str,
    tools: Option<&Path>,
    file: &Path,
) -> Result<Archived, ArchiveError> {
    let shared_program = None;
    ArchiveContents::new(image, reference, tools, shared_program, file)?.write()
}

/// An archive that is laid out and ready to be written.
pub struct ArchiveContents {
    file: PathBuf,
    /// The image's full name.
    pub name: String,
    /// The digest of the configuration.
    pub id: String,
    /// The layer with the program that this image has in common with others, if there is one.
    ///
    /// A caller sets this to `None` if the cluster already has that layer. The archive then leaves
    /// out its content, but the manifest still names it.
    pub shared_layer: Option<DigestedLayer>,
    /// The layer with all other files of the image. It lies on top of the shared one.
    layer: DigestedLayer,
    /// The archive's other files, by path.
    files: BTreeMap<String, Vec<u8>>,
}

/// A layer and its digest. The content is too large to keep in memory, so it is generated again
/// when it is written.
pub struct DigestedLayer {
    layer: Layer,
    blob: Blob,
}

impl DigestedLayer {
    fn new(layer: Layer) -> io::Result<Self> {
        // The bytes are discarded here; only their digest and length are needed.
        let mut writer = DigestingWriter::new(io::sink());
        layer.write(&mut writer)?;
        Ok(Self { layer, blob: writer.finish() })
    }

    pub fn digest(&self) -> String {
        self.blob.digest()
    }

    /// Appends the layer to a tar archive. Fails if its content no longer matches the digest.
    fn append_to(&self, archive: &mut impl Write) -> io::Result<()> {
        // The entry is written by hand, because `tar::Builder` wants to read the content, and a
        // layer can only write it.
        let mut header = tar_header(EntryType::Regular, DEFAULT_FILE, self.blob.length);
        header.set_path(self.blob.path())?;
        header.set_cksum();
        archive.write_all(header.as_bytes())?;

        let mut writer = DigestingWriter::new(archive);
        // A layer is a whole number of tar blocks, so it needs no padding.
        self.layer.write(&mut writer)?;
        if writer.finish() != self.blob {
            return Err(io::Error::other("a program changed while it was read; try again"));
        }
        Ok(())
    }
}

/// The digest and size of a file that the archive stores under its digest.
#[derive(PartialEq)]
struct Blob {
    /// The hash in hexadecimal.
    sha256: String,
    length: u64,
}

impl Blob {
    fn digest(&self) -> String {
        format!("sha256:{}", self.sha256)
    }

    fn path(&self) -> String {
        format!("blobs/sha256/{}", self.sha256)
    }

    fn descriptor(&self, media_type: &str) -> Value {
        json!({ "mediaType": media_type, "digest": self.digest(), "size": self.length })
    }
}

impl ArchiveContents {
    /// Lays out the archive that will be written to `file`.
    ///
    /// If the image contains `shared_program`, that program gets a separate layer, which is the
    /// same in every image.
    pub fn new(
        image: &Image,
        reference: &str,
        busybox: Option<&Path>,
        shared_program: Option<&Path>,
        file: &Path,
    ) -> Result<Self, ArchiveError> {
        let unwritable = |cause| ArchiveError::Unwritable { path: file.to_path_buf(), cause };
        let names = reference::parse_names(reference).map_err(|reason| {
            ArchiveError::Reference { reference: reference.to_owned(), reason }
        })?;
        if fs::metadata(file).is_ok_and(|metadata| !metadata.is_file()) {
            return Err(unwritable(io::Error::other("it is no regular file")));
        }

        let mut layer = Layer::from_image(image, busybox)?;
        let shared_layer = match shared_program {
            Some(program) => layer.split_off(program)?,
            None => None,
        };
        let shared_layer = shared_layer.map(DigestedLayer::new).transpose().map_err(unwritable)?;
        let layer = DigestedLayer::new(layer).map_err(unwritable)?;
        let layer_blobs: Vec<&Blob> =
            shared_layer.iter().chain([&layer]).map(|digested| &digested.blob).collect();

        let mut files = BTreeMap::new();
        let config = add_blob(&mut files, &configuration(image, &names, &layer_blobs));
        let manifest = add_blob(&mut files, &oci_manifest(&config, &layer_blobs));
        let top_level_files = [
            ("index.json", oci_index(&manifest, &names)),
            ("manifest.json", docker_manifest(&config, &layer_blobs, &names)),
            ("oci-layout", json!({ "imageLayoutVersion": "1.0.0" })),
        ];
        for (name, content) in top_level_files {
            files.insert(name.to_owned(), content.to_string().into_bytes());
        }

        Ok(Self {
            file: file.to_path_buf(),
            name: names.full,
            id: config.digest(),
            shared_layer,
            layer,
            files,
        })
    }

    /// Writes the archive atomically: a reader sees either all of it or nothing.
    pub fn write(self) -> Result<Archived, ArchiveError> {
        // If the file is a symbolic link, replace its target and keep the link.
        let destination = fs::canonicalize(&self.file).unwrap_or_else(|_| self.file.clone());
        let mut partial = destination.clone().into_os_string();
        partial.push(".part");

        match self.write_and_rename(Path::new(&partial), &destination) {
            Ok(length) => Ok(Archived { name: self.name, id: self.id, length }),
            Err(cause) => {
                // A failure to remove the partial file would add nothing to the first error.
                let _ = fs::remove_file(&partial);
                Err(ArchiveError::Unwritable { path: self.file, cause })
            }
        }
    }

    fn write_and_rename(&self, partial: &Path, destination: &Path) -> io::Result<u64> {
        let length = self.write_to(File::create(partial)?)?;
        fs::rename(partial, destination)?;
        Ok(length)
    }

    /// Writes the archive, starting with the blobs, and returns its size in bytes.
    fn write_to(&self, out: File) -> io::Result<u64> {
        let mut archive = Builder::new(BufWriter::new(out));
        for directory in ["blobs/", "blobs/sha256/"] {
            let mut header = tar_header(EntryType::Directory, DEFAULT_DIRECTORY, 0);
            archive.append_data(&mut header, directory, io::empty())?;
        }

        if let Some(shared_layer) = &self.shared_layer {
            shared_layer.append_to(archive.get_mut())?;
        }
        self.layer.append_to(archive.get_mut())?;

        for (path, content) in &self.files {
            let mut header = tar_header(EntryType::Regular, DEFAULT_FILE, content.len() as u64);
            archive.append_data(&mut header, path, content.as_slice())?;
        }

        let buffered = archive.into_inner()?;
        let out = buffered.into_inner().map_err(io::IntoInnerError::into_error)?;
        Ok(out.metadata()?.len())
    }
}

/// Stores a JSON document in `files` under its digest.
fn add_blob(files: &mut BTreeMap<String, Vec<u8>>, document: &Value) -> Blob {
    let content = document.to_string().into_bytes();
    let blob = Blob { sha256: hex::encode(Sha256::digest(&content)), length: content.len() as u64 };
    files.insert(blob.path(), content);
    blob
}

fn oci_manifest(config: &Blob, layers: &[&Blob]) -> Value {
    let descriptors: Value = layers.iter().map(|layer| layer.descriptor(LAYER_TYPE)).collect();
    json!({
        "schemaVersion": 2,
        "mediaType": MANIFEST_TYPE,
        "config": config.descriptor(CONFIG_TYPE),
        "layers": descriptors,
    })
}

fn oci_index(manifest: &Blob, names: &reference::ImageNames) -> Value {
    let mut descriptor = manifest.descriptor(MANIFEST_TYPE);
    descriptor["annotations"] = json!({
        "io.containerd.image.name": names.full,
        "org.opencontainers.image.ref.name": names.tag,
    });
    descriptor["platform"] = json!({ "architecture": architecture(), "os": "linux" });
    json!({ "schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": [descriptor] })
}

/// Returns `manifest.json` in the format that `docker save` has written since Docker 25.
fn docker_manifest(config: &Blob, layers: &[&Blob], names: &reference::ImageNames) -> Value {
    let paths: Vec<String> = layers.iter().copied().map(Blob::path).collect();
    let sources: Map<String, Value> =
        layers.iter().map(|layer| (layer.digest(), layer.descriptor(LAYER_TYPE))).collect();
    json!([{
        "Config": config.path(),
        "RepoTags": [names.familiar],
        "Layers": paths,
        "LayerSources": sources,
    }])
}

/// Returns the image's configuration, as `docker inspect` shows it.
fn configuration(image: &Image, names: &reference::ImageNames, layers: &[&Blob]) -> Value {
    let config = container_defaults(image, names);
    let created_by = format!("redis-conformance image {}", names.familiar);
    let layer_digests: Vec<String> = layers.iter().copied().map(Blob::digest).collect();

    json!({
        "architecture": architecture(),
        "config": config,
        // Docker Compose 1 looks here for the volumes that a recreated container keeps.
        "container_config": { "Volumes": config.get("Volumes") },
        "created": CREATED,
        "history": [{ "created": CREATED, "created_by": created_by }],
        "os": "linux",
        "rootfs": { "type": "layers", "diff_ids": layer_digests },
    })
}

/// Returns the part of the configuration that says how to run a container of the image.
fn container_defaults(image: &Image, names: &reference::ImageNames) -> Map<String, Value> {
    let mut config = Map::new();
    let (uid, gid) = image.user;
    if uid != 0 || gid != 0 {
        config.insert("User".into(), format!("{uid}:{gid}").into());
    }

    let environment: Vec<String> =
        image.environment.iter().map(|(name, value)| format!("{name}={value}")).collect();
    config.insert("Env".into(), json!(environment));
    config.insert("Entrypoint".into(), json!(image.entrypoint));
    config.insert("Cmd".into(), json!(image.command));
    config.insert("WorkingDir".into(), json!(image.directory));

    let volumes =
        image.volumes_of_stand_in(&redis_conformance_base::image::ImageRef::parse(&names.full));
    if !volumes.is_empty() {
        let volumes: Map<String, Value> =
            volumes.iter().map(|path| (path.display().to_string(), json!({}))).collect();
        config.insert("Volumes".into(), Value::Object(volumes));
    }

    // The label `STANDS_FOR` marks the image as a stand-in, and names the image that it replaces.
    let mut labels = json!({ STANDS_FOR: names.familiar });
    if let Some(fixture) = image.fixture {
        labels[FIXTURE_LABEL] = fixture.into();
    }
    config.insert("Labels".into(), labels);
    config
}

/// Returns this machine's architecture under its Go name, which images use.
fn architecture() -> &'static str {
    match env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "x86" => "386",
        "powerpc64" => "ppc64le",
        "loongarch64" => "loong64",
        other => other,
    }
}

/// Returns a tar header without a timestamp.
fn tar_header(kind: EntryType, (mode, uid, gid): ModeAndOwner, length: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_uid(uid.into());
    header.set_gid(gid.into());
    header.set_mtime(0);
    header.set_size(length);
    header
}

/// A writer that hashes and counts the bytes that pass through it.
struct DigestingWriter<W> {
    out: W,
    hash: Sha256,
    length: u64,
}

impl<W: Write> DigestingWriter<W> {
    fn new(out: W) -> Self {
        Self { out, hash: Sha256::new(), length: 0 }
    }

    fn finish(self) -> Blob {
        Blob { sha256: hex::encode(self.hash.finalize()), length: self.length }
    }
}

impl<W: Write> Write for DigestingWriter<W> {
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
