//! Reads how a program is started, and how much of its file is needed for that.

use object::{
    LittleEndian as Little, ReadCache, ReadRef,
    elf::{FileHeader64, PT_INTERP},
    pod::bytes_of,
    read::elf::{FileHeader as _, ProgramHeader as _, SectionHeader as _},
};
use std::fs::File;

type Header = FileHeader64<Little>;

/// A 64-bit, little-endian ELF file.
#[derive(Debug)]
pub(super) struct Elf {
    /// Whether a loader starts it and looks for its libraries.
    pub(super) has_loader: bool,
    /// The file's length without its symbols and debugging information, if they can be cut off.
    pub(super) without_debugging: Option<u64>,
    header: Header,
}

impl Elf {
    /// `None` for another kind of file, or a broken one. Moves the file's position.
    pub(super) fn read(file: &File) -> Option<Self> {
        let data = &ReadCache::new(file);
        let header = Header::parse(data).ok().filter(|header| header.is_little_endian())?;
        let segments =
            header.program_headers(Little, data).ok().filter(|segments| !segments.is_empty())?;
        let ranges = segments.iter().map(|segment| segment.file_range(Little));
        let needed = end(ranges.chain([(header.e_phoff(Little), size_of_val(segments) as u64)]));
        let can_cut = ends_with_debugging(header, data, needed) == Some(true);
        let has_loader = segments.iter().any(|segment| segment.p_type(Little) == PT_INTERP);
        Some(Self { has_loader, without_debugging: can_cut.then_some(needed), header: *header })
    }

    /// The header of the cut file, which has no table of sections.
    pub(super) fn head_without_sections(&self) -> Vec<u8> {
        let mut header = self.header;
        header.e_shoff.set(Little, 0);
        header.e_shnum.set(Little, 0);
        header.e_shstrndx.set(Little, 0);
        bytes_of(&header).to_vec()
    }
}

/// Whether symbols or debugging information follow the `needed` bytes. Some programs carry their
/// data there, and must stay whole.
fn ends_with_debugging<'d>(header: &Header, data: impl ReadRef<'d>, needed: u64) -> Option<bool> {
    const DEBUGGING: [&[u8]; 2] = [b".debug_", b".symtab"];
    const OF_TOOLS: [&[u8]; 6] =
        [b".strtab", b".shstrtab", b".comment", b".note", b".gnu", b".ARM."];
    let sections = header.sections(Little, data).ok()?;
    let ranges = sections.iter().filter_map(|section| section.file_range(Little));
    let length =
        end(ranges
            .chain([(header.e_shoff(Little), size_of_val(sections.iter().as_slice()) as u64)]));
    let cut =
        sections.iter().filter(|section| end(section.file_range(Little).into_iter()) > needed);
    let names: Vec<&[u8]> =
        cut.map(|section| sections.section_name(Little, section).ok()).collect::<Option<_>>()?;
    let is_of = |starts: &[&[u8]], name: &[u8]| starts.iter().any(|start| name.starts_with(start));
    let (debugging, others): (Vec<_>, Vec<_>) =
        names.into_iter().partition(|name| is_of(&DEBUGGING, name));
    Some(
        length == data.len().ok()?
            && !debugging.is_empty()
            && others.iter().all(|name| is_of(&OF_TOOLS, name)),
    )
}

/// The end of the last of these offsets and sizes.
fn end(ranges: impl Iterator<Item = (u64, u64)>) -> u64 {
    ranges.map(|(offset, size)| offset.saturating_add(size)).max().unwrap_or(0)
}
