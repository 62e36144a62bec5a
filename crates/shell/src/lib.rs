//! Reads shell scripts without running them. No other crate splits shell into commands or words.
//!
//! One parser builds the tree. [`written_commands`] lists its commands as they are written.
//! [`walk`] follows it on a [`Machine`], and says whether each command runs always, never or maybe,
//! and what the script writes into files.

mod listing;
mod parse;
mod redis_cli;
mod redis_words;
mod syntax;
mod text;
mod unresolved;
mod variables;
mod walk;
mod wrappers;

pub use listing::{Operator, WrittenCommand, possible_commands, written_commands};
pub use redis_cli::{KeyDeletion, RedisCliCall, has_words};
pub use redis_words::{config_words, redis_words};
pub use text::{Location, Piece, Text, Word};
pub use unresolved::{
    UNRESOLVED_END, UNRESOLVED_START, has_unresolved_part, mark_unresolved, without_marks,
};
pub use variables::{VariableReference, is_name, leading_name, variable_references};
pub use walk::{
    CarriageReturn, CarriageReturnEffect, Command, Entry, Files, Limit, Machine, Output,
    ParentProcess, Runs, Walk, file_name, is_shell, normalize_path, resolve_path, walk,
};
