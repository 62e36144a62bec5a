//! Container images without a daemon: an unpacked root file system and its configuration for a
//! reference. It runs nothing and mounts nothing.
//!
//! Start at [`Store`], a cache that pulls the images that it lacks from their registries.
//! [`Registries`] has the settings for those pulls: mirrors, CA certificates and timeouts.

mod account;
mod blobs;
mod cleanup;
mod compression;
mod config;
mod connection;
mod digest;
mod docker;
mod download;
mod error;
mod export;
#[cfg(test)]
mod fake;
mod layer;
mod lock;
mod login;
mod manifest;
mod proxy;
mod pull;
mod redirects;
mod reference;
mod registries;
mod registry;
mod saved;
mod store;
mod suggestions;
mod tree;
mod tree_walk;
mod unpacked;

pub use account::{Account, AccountError, account};
pub use cleanup::{Cached, Removal};
pub use config::Config;
pub use connection::machine_certificates;
pub use docker::{Docker, DockerLookup, STANDS_FOR};
pub use error::ImageError;
pub use export::DownloadedImage;
pub use proxy::for_url as proxy_for_url;
pub use registries::Registries;
pub use store::{Image, Pull, Store};
