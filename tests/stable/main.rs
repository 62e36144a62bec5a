//! The interfaces that the manual shows keep working, and the files that users have stored keep
//! opening: command lines, steps, the library, config files, reports, evidence and the image cache.
//!
//! The lists beside this file hold only those. A line goes when the changelog has its upgrade step.

mod caches;
mod command_lines;
mod features;
mod fields;
mod init;
mod library;
mod promises;
mod rare;
mod recovery;
mod reports;
mod sets;
mod shop;
mod workers;
