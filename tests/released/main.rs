//! What was released keeps working: command lines, config files, features, reports, evidence and the library.
//!
//! The lists beside this file are what users of 0.1.0 rely on. A release adds what is new in it; lines that are there are never changed or removed.

mod command_lines;
mod features;
mod fields;
mod library;
mod paths;
mod reports;
mod shop;
