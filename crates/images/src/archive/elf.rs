//! Reads an ELF file to learn whether it is dynamically linked, and whether its debugging
//! information can be cut off to make the image smaller.

use object::{
    LittleEndian as Little, ReadCache, ReadRef,
    elf::{FileHeader64, PT_INTERP, SHN_UNDEF},
    pod::bytes_of,
    read::elf::{FileHeader as _, ProgramHeader as _, SectionHeader as _},
};
use std::fs::File;

type ElfHeader = FileHeader64<Little>;

/// Name prefixes of the sections with symbols and debugging information.
const DEBUG_SECTIONS: [&[u8]; 2] = [b".debug_", b".symtab"];
/// Name prefixes of other sections that only build tools read.
const TOOLCHAIN_SECTIONS: [&[u8]; 6] =
    [b".strtab", b".shstrtab", b".comment", b".note", b".gnu", b".ARM."];

/// A 64-bit, little-endian ELF file.
#[derive(Debug)]
pub(super) struct Elf {
    /// Whether a dynamic loader starts the program and looks for its libraries.
    pub(super) has_loader: bool,
    /// The file's length without its symbols and debugging information, if they can be cut off.
    pub(super) stripped_length: Option<u64>,
    header: ElfHeader,
}

impl Elf {
    /// Returns `None` if the file is of another kind, or is corrupt. Moves the file's position.
    pub(super) fn read(file: &File) -> Option<Self> {
        let data = &ReadCache::new(file);
        let header = ElfHeader::parse(data).ok().filter(|header| header.is_little_endian())?;
        let segments =
            header.program_headers(Little, data).ok().filter(|segments| !segments.is_empty())?;

        // To run, a program needs only its segments and the table that lists them.
        let table_size = size_of_val(segments) as u64;
        let mut needed_length = header.e_phoff(Little).saturating_add(table_size);
        for segment in segments {
            let (offset, size) = segment.file_range(Little);
            needed_length = needed_length.max(offset.saturating_add(size));
        }

        let can_cut = ends_with_debugging(header, data, needed_length).unwrap_or(false);
        Some(Self {
            has_loader: segments.iter().any(|segment| segment.p_type(Little) == PT_INTERP),
            stripped_length: can_cut.then_some(needed_length),
            header: *header,
        })
    }

    /// Returns the ELF header for the truncated file, which has no section table.
    pub(super) fn stripped_header(&self) -> Vec<u8> {
        let mut header = self.header;
        header.e_shoff.set(Little, 0);
        header.e_shnum.set(Little, 0);
        header.e_shstrndx.set(Little, SHN_UNDEF);
        bytes_of(&header).to_vec()
    }
}

/// Whether the first `needed_length` bytes are followed by symbols or debugging information, and by
/// nothing that the program might read. Some programs keep their data there and must stay whole.
///
/// Returns `None` if the sections cannot be read.
fn ends_with_debugging<'d>(
    header: &ElfHeader,
    data: impl ReadRef<'d>,
    needed_length: u64,
) -> Option<bool> {
    let sections = header.sections(Little, data).ok()?;
    let section_headers = sections.iter().as_slice();
    let table_size = size_of_val(section_headers) as u64;

    let mut end_of_sections = header.e_shoff(Little).saturating_add(table_size);
    let mut has_debugging = false;
    let mut has_unknown_section = false;
    for section in section_headers {
        let Some((offset, size)) = section.file_range(Little) else { continue };
        let end = offset.saturating_add(size);
        end_of_sections = end_of_sections.max(end);
        if end <= needed_length {
            continue;
        }

        let name = sections.section_name(Little, section).ok()?;
        if starts_with_any(name, &DEBUG_SECTIONS) {
            has_debugging = true;
        } else if !starts_with_any(name, &TOOLCHAIN_SECTIONS) {
            has_unknown_section = true;
        }
    }

    let file_ends_with_sections = end_of_sections == data.len().ok()?;
    Some(has_debugging && !has_unknown_section && file_ends_with_sections)
}

fn starts_with_any(name: &[u8], prefixes: &[&[u8]]) -> bool {
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}
