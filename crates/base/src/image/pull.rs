//! The progress of an image pull, which the registry client reports and the progress display shows.

/// The progress of downloading or unpacking an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The current stage.
    pub stage: Stage,
    /// The number of bytes that this stage has processed.
    pub done: u64,
    /// The total number of bytes, as the registry sends them; 0 if that is unknown.
    pub total: u64,
}

/// A stage in getting an image ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The image is being downloaded from the registry.
    Download,
    /// The image's files are being written.
    Unpack,
}
