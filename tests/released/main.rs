//! What was released keeps working: command lines, config files, features, reports, evidence, caches and the library.
//!
//! The lists beside this file are what users rely on. A change adds what it offers; lines that are there are never changed or removed.

mod caches;
mod command_lines;
mod features;
mod fields;
mod init;
mod library;
mod paths;
mod promises;
mod recovery;
mod reports;
mod sets;
mod shop;
mod types;
mod workers;
