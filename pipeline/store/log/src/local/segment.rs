//! One segment file of a topic's journal: a header, then frames.
//! Owns: names of segment files, their header, creating one, scanning one.
//! Does not own: the order of frames, handling damage. The header has the next offset of every partition at the start
//! of the segment, so that offsets continue after all older segments were deleted.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, IoSlice, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use bytes::Buf;

use super::disk::{Disk, sync_dir, write_all};
use super::frame::FrameHeader;

/// The format of segments, and its version. Raise that with every change of headers or frames: in the last segment, who
/// does not know a frame takes it for a torn write and cuts it off.
const MAGIC: &[u8; 8] = b"VVCLOG01";
const MAGIC_NAME_BYTES: usize = 6;
const EXTENSION: &str = "log";
/// Read size of a scan with bodies.
const BODIES_BUFFER_BYTES: usize = 256 << 10;
/// Read size of a scan of headers; longer frames are skipped.
const HEADERS_BUFFER_BYTES: usize = 8 << 10;
const HEADER_CUT_OFF: &str = "a frame header is cut off";
const FRAME_CUT_OFF: &str = "a frame is cut off";

pub(super) fn path(dir: &Path, sequence: u64) -> PathBuf {
    dir.join(format!("{sequence:020}.{EXTENSION}"))
}

/// Sequence numbers of the segments in a folder, in order; leftovers of an interrupted creation are removed.
pub(super) fn list(dir: &Path) -> io::Result<Vec<u64>> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "new") {
            fs::remove_file(&path)?;
        }
    }
    sequences(dir)
}

/// As [`list`], without changing the folder.
pub(super) fn sequences(dir: &Path) -> io::Result<Vec<u64>> {
    let mut sequences = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == EXTENSION) {
            let sequence = path.file_stem().and_then(|stem| stem.to_str()).and_then(|stem| stem.parse().ok());
            sequences.push(sequence.ok_or(io::ErrorKind::InvalidData)?);
        }
    }
    sequences.sort_unstable();
    Ok(sequences)
}

pub(super) const fn header_len(partitions: usize) -> u64 {
    (MAGIC.len() + 8 + 8 * partitions) as u64
}

fn encode_header(next: &[u64]) -> Vec<u8> {
    let mut rest = u32::try_from(next.len()).expect("partitions are counted in u32").to_le_bytes().to_vec();
    for offset in next {
        rest.extend_from_slice(&offset.to_le_bytes());
    }
    let mut header = MAGIC.to_vec();
    header.extend_from_slice(&crc32c::crc32c(&rest).to_le_bytes());
    header.extend_from_slice(&rest);
    header
}

/// The next offsets in the header of a segment; `None` if it is invalid or has more partitions. Missing partitions were
/// added later and had no records.
fn read_header(file: &File, partitions: usize) -> io::Result<Option<Vec<u64>>> {
    let mut bytes = Vec::new();
    file.take(header_len(partitions)).read_to_end(&mut bytes)?;
    let Some(rest) = bytes.strip_prefix(MAGIC).filter(|rest| rest.len() >= 8) else { return Ok(None) };
    let (mut crc, mut count) = (&rest[..4], &rest[4..8]);
    let (crc, count) = (crc.get_u32_le(), count.get_u32_le() as usize);
    let length = 8 * count.saturating_add(1);
    if count > partitions || rest.len() < length || crc != crc32c::crc32c(&rest[4..length]) {
        return Ok(None);
    }
    let mut offsets = &rest[8..length];
    Ok(Some((0..count).map(|_| offsets.get_u64_le()).collect()))
}

/// Whether a newer version of Vivace wrote the segment.
pub(super) fn is_newer(path: &Path) -> io::Result<bool> {
    let mut magic = Vec::new();
    File::open(path)?.take(MAGIC.len() as u64).read_to_end(&mut magic)?;
    Ok(magic.starts_with(&MAGIC[..MAGIC_NAME_BYTES]) && magic.as_slice() > MAGIC.as_slice())
}

/// Why no segment was created.
#[derive(Debug)]
pub(super) enum CreateError {
    /// Nothing has changed; it can be retried.
    Refused(io::Error),
    /// It is unknown whether the new file's name is durable.
    Unknown(io::Error),
}

/// Creates a segment, durable with its name, open for appending.
pub(super) fn create(disk: &dyn Disk, dir: &Path, sequence: u64, next: &[u64]) -> Result<File, CreateError> {
    let path = path(dir, sequence);
    let new = path.with_extension("new");
    let write = || {
        let file = OpenOptions::new().create(true).truncate(false).append(true).open(&new)?;
        file.set_len(0)?;
        write_all(disk, &file, &mut [IoSlice::new(&encode_header(next))])?;
        disk.sync(&file)?;
        fs::rename(&new, &path)?;
        Ok(file)
    };
    let file = write().map_err(|error| {
        // Best effort: opening the log removes the temporary file, too.
        fs::remove_file(&new).unwrap_or_default();
        CreateError::Refused(error)
    })?;
    sync_dir(dir).map_err(CreateError::Unknown)?;
    Ok(file)
}

/// Result of a scan.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Scan {
    /// The next offsets when the segment was begun.
    pub(super) bases: Vec<u64>,
    /// Position after the last good frame.
    pub(super) good_len: u64,
    /// The damage at that position, if it is not the end of the file.
    pub(super) damage: Option<&'static str>,
}

impl Scan {
    /// Whether the file ends within a frame.
    pub(super) fn is_cut_off(&self) -> bool {
        matches!(self.damage, Some(HEADER_CUT_OFF | FRAME_CUT_OFF))
    }
}

/// Scans the frames of a segment and returns each header with its position. With `bodies`, bodies are validated, too
/// (otherwise when they are read). `None` if the header of the segment is invalid.
pub(super) fn scan(
    file: &File,
    partitions: usize,
    bodies: bool,
    mut visit: impl FnMut(u64, &FrameHeader),
) -> io::Result<Option<Scan>> {
    let Some(mut bases) = read_header(file, partitions)? else { return Ok(None) };
    let file_len = file.metadata()?.len();
    let mut position = header_len(bases.len());
    // The header may have been shorter than what was read of it.
    (&*file).seek(SeekFrom::Start(position))?;
    bases.resize(partitions, 0);
    let buffer_bytes = if bodies { BODIES_BUFFER_BYTES } else { HEADERS_BUFFER_BYTES };
    let mut reader = BufReader::with_capacity(buffer_bytes, file);
    let damage = loop {
        let rest = file_len.saturating_sub(position);
        if rest == 0 {
            break None;
        }
        if rest < FrameHeader::LEN as u64 {
            break Some(HEADER_CUT_OFF);
        }
        let mut bytes = [0; FrameHeader::LEN];
        reader.read_exact(&mut bytes)?;
        let Some(header) = FrameHeader::decode(&bytes) else { break Some("a frame header is damaged") };
        if header.partition as usize >= partitions {
            break Some("a frame names a partition that there is not");
        }
        if rest < header.frame_len() as u64 {
            break Some(FRAME_CUT_OFF);
        }
        if bodies && !body_is_good(&mut reader, &header)? {
            break Some("a frame's body is damaged");
        }
        if !bodies {
            reader.seek_relative(i64::from(header.body_len))?;
        }
        visit(position, &header);
        position += header.frame_len() as u64;
    };
    Ok(Some(Scan { bases, good_len: position, damage }))
}

fn body_is_good(reader: &mut impl BufRead, header: &FrameHeader) -> io::Result<bool> {
    let mut rest = header.body_len as usize;
    let mut crc = 0;
    while rest > 0 {
        let buffer = reader.fill_buf()?;
        if buffer.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let part = &buffer[..rest.min(buffer.len())];
        crc = crc32c::crc32c_append(crc, part);
        let length = part.len();
        reader.consume(length);
        rest -= length;
    }
    Ok(crc == header.body_crc)
}
