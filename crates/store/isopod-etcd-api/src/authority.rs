//! Lets in clients that name the server by a URL or a path.
//!
//! In HTTP/2 a request says in `:authority` which host and port it is for. Go's gRPC library, and
//! so `etcdctl`, sends there what it was given to dial: `http://127.0.0.1:2379` when 3.4 asks one
//! endpoint for its status, `/run/store.sock` on unix sockets in any version. The HTTP/2 library
//! refuses a request with such an authority before anybody else sees it.
//!
//! So the client's bytes are looked at on their way to that library, and the field gets another
//! name in place: `user-agent`, which may say anything and has as many letters, so that both ends'
//! tables of known fields stay alike. A connection whose first request is in order is not looked
//! at any more.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEADER_BYTES: usize = 9;
/// Clients may send no longer frames unless they were allowed to.
const MAX_FRAME_BYTES: usize = 16 << 10;
const READ_BYTES: usize = 4 << 10;
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// A field whose value follows and is remembered, named by its index in HPACK's static table.
const AUTHORITY: u8 = 0x40 | 1;
const USER_AGENT: u8 = 0x40 | 58;

/// The prefixes of values that are not an authority: `http:/`, `https:/`, `unix:/` and `/`,
/// Huffman-coded with a mask for the last byte, and plain.
const CODED: &[(&[u8], u8)] = &[
    (&[0x9d, 0x29, 0xae, 0xe3, 0x0c], 0xff),
    (&[0x9d, 0x29, 0xad, 0x17, 0x18], 0xff),
    (&[0xb6, 0xa3, 0x79, 0xb8, 0xc0], 0xf8),
    (&[0x60], 0xfc),
];
const PLAIN: &[&[u8]] = &[b"http:/", b"https:/", b"unix:/", b"/"];

/// A connection whose requests are looked at.
pub(crate) struct Forgiving<S> {
    stream: S,
    looking: Looking,
    /// Bytes that were read and not yet passed on.
    buffer: BytesMut,
    /// The number of bytes of the buffer already checked.
    checked: usize,
}

/// The part of the stream that is expected next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Looking {
    /// The line that HTTP/2 begins with, or a request of HTTP/1.
    ForPreface,
    /// A frame, after so many more bytes of the one before. Whether a request was out of order.
    ForFrame { skip: usize, forgave: bool },
    /// Nothing that matters.
    NoMore,
}

impl<S> Forgiving<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self { stream, looking: Looking::ForPreface, buffer: BytesMut::new(), checked: 0 }
    }

    /// Looks at what is there, as far as it can be understood.
    fn look(&mut self) {
        loop {
            let rest = &mut self.buffer[self.checked..];
            match self.looking {
                Looking::ForPreface => {
                    if rest.len() < PREFACE.len() && PREFACE.starts_with(rest) {
                        return;
                    }
                    self.looking = match rest.starts_with(PREFACE) {
                        true => Looking::ForFrame { skip: PREFACE.len(), forgave: false },
                        false => Looking::NoMore,
                    };
                }
                Looking::ForFrame { skip, forgave } if skip > 0 => {
                    let skipped = skip.min(rest.len());
                    self.checked += skipped;
                    self.looking = Looking::ForFrame { skip: skip - skipped, forgave };
                    if skipped < skip {
                        return;
                    }
                }
                Looking::ForFrame { forgave, .. } => {
                    let Some((head, _)) = rest.split_first_chunk::<FRAME_HEADER_BYTES>() else {
                        return;
                    };
                    let [a, b, c, kind, flags, ..] = *head;
                    let length = u32::from_be_bytes([0, a, b, c]) as usize;
                    let skip = FRAME_HEADER_BYTES + length;
                    if kind != HEADERS {
                        self.looking = Looking::ForFrame { skip, forgave };
                        continue;
                    }
                    if length > MAX_FRAME_BYTES {
                        self.looking = Looking::NoMore;
                        continue;
                    }
                    let Some(fields) = rest.get_mut(FRAME_HEADER_BYTES..skip) else { return };
                    let forgave = rename_authority(fields, flags) || forgave;
                    self.looking = match forgave {
                        true => Looking::ForFrame { skip, forgave },
                        false => Looking::NoMore,
                    };
                }
                Looking::NoMore => {
                    self.checked = self.buffer.len();
                    return;
                }
            }
        }
    }
}

/// Gives the field another name if its value is no authority; tells whether it did.
fn rename_authority(frame: &mut [u8], flags: u8) -> bool {
    let before = usize::from(flags & PADDED != 0) + if flags & PRIORITY == 0 { 0 } else { 5 };
    let mut at = before;
    while let Some(first) = frame.get(at).copied() {
        let Some((value, end)) = field(frame, at) else { return false };
        if first == AUTHORITY && is_no_authority(&frame[value..end]) {
            frame[at] = USER_AGENT;
            return true;
        }
        at = end;
    }
    false
}

/// The offsets of the value and of the end of the field at `at` (RFC 7541, section 6).
fn field(block: &[u8], at: usize) -> Option<(usize, usize)> {
    let first = *block.get(at)?;
    let prefix = match first {
        0x80.. => 7,
        0x40.. => 6,
        0x20.. => 5,
        _ => 4,
    };
    let (name, mut end) = integer(block, at, prefix)?;
    if prefix == 7 || prefix == 5 {
        return Some((end, end));
    }
    if name == 0 {
        end = string(block, end)?;
    }
    Some((end, string(block, end)?))
}

/// The end offset of a string.
fn string(block: &[u8], at: usize) -> Option<usize> {
    let (length, start) = integer(block, at, 7)?;
    start.checked_add(length).filter(|end| *end <= block.len())
}

/// A number whose first bits share a byte with something else, and where it ends.
fn integer(block: &[u8], at: usize, prefix: u32) -> Option<(usize, usize)> {
    let most = (1 << prefix) - 1;
    let mut value = usize::from(*block.get(at)?) & most;
    let mut at = at + 1;
    if value < most {
        return Some((value, at));
    }
    for shift in [0, 7, 14, 21] {
        let byte = usize::from(*block.get(at)?);
        value += (byte & 0x7f) << shift;
        at += 1;
        if byte < 0x80 {
            return Some((value, at));
        }
    }
    None
}

fn is_no_authority(string: &[u8]) -> bool {
    let Some((_, start)) = integer(string, 0, 7) else { return false };
    let value = &string[start..];
    if string[0] < 0x80 {
        return PLAIN.iter().any(|beginning| value.starts_with(beginning));
    }
    CODED.iter().any(|(beginning, mask)| {
        let Some((last, whole)) = beginning.split_last() else { return false };
        value.starts_with(whole) && value.get(whole.len()).is_some_and(|byte| byte & mask == *last)
    })
}

impl<S: AsyncRead + Unpin> AsyncRead for Forgiving<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        target: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        while this.checked == 0 {
            if this.looking == Looking::NoMore {
                return Pin::new(&mut this.stream).poll_read(context, target);
            }
            let mut bytes = [0; READ_BYTES];
            let mut read = ReadBuf::new(&mut bytes);
            ready!(Pin::new(&mut this.stream).poll_read(context, &mut read))?;
            if read.filled().is_empty() {
                // The end; what is left goes on as it is.
                this.looking = Looking::NoMore;
            }
            this.buffer.extend_from_slice(read.filled());
            this.look();
        }
        let length = this.checked.min(target.remaining());
        target.put_slice(&this.buffer[..length]);
        this.buffer.advance(length);
        this.checked -= length;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Forgiving<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    /// Fields as etcdctl 3.4 sends them, up to the user agent: method, scheme, path, then the
    /// authority with this value.
    fn request(authority: &[u8]) -> Vec<u8> {
        let mut fields = vec![0x83, 0x86, 0x44, 0x02, b'/', b'a', AUTHORITY];
        fields.extend_from_slice(authority);
        fields.extend_from_slice(&[0x5f, 0x01, b'x']);
        let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
        let head = [0, 0, fields.len() as u8, HEADERS, 4, 0, 0, 0, 1];
        [PREFACE, &settings, &head, &fields].concat()
    }

    fn passed_on(bytes: &[u8], cut: usize) -> Vec<u8> {
        let (first, second) = bytes.split_at(cut);
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let mut passed = Vec::new();
        let stream = AsyncReadExt::chain(first, second);
        runtime.block_on(Forgiving::new(stream).read_to_end(&mut passed)).unwrap();
        passed
    }

    #[test]
    fn urls_and_paths_become_another_field_wherever_the_bytes_are_cut() {
        let coded_url = [
            0x90, 0x9d, 0x29, 0xae, 0xe3, 0x0c, 0x04, 0x4e, 0xae, 0x05, 0xc0, 0xb8, 0x6e, 0x38,
            0x00, 0xb4, 0xdf,
        ];
        let coded_path = [0x88, 0x61, 0x34, 0xd6, 0xc7, 0x95, 0xd0, 0x72, 0x75];
        for authority in [&coded_url[..], &coded_path, b"\x06unix:/", b"\x09http://a:"] {
            let bytes = [request(authority), request(authority)[PREFACE.len()..].to_vec()].concat();
            let expected: Vec<u8> = bytes
                .iter()
                .map(|byte| if *byte == AUTHORITY { USER_AGENT } else { *byte })
                .collect();
            for cut in 0..bytes.len() {
                assert_eq!(passed_on(&bytes, cut), expected, "cut at {cut}");
            }
        }
    }

    #[test]
    fn everything_else_stays_as_it_is() {
        let coded_address =
            [0x8b, 0x08, 0x9d, 0x5c, 0x0b, 0x81, 0x70, 0xdc, 0x68, 0x21, 0x75, 0xdf];
        for bytes in [
            request(&coded_address),
            request(b"\x03a:1"),
            b"POST / HTTP/1.1\r\n\r\n".to_vec(),
            b"PRI".to_vec(),
            request(b"\x7fhttp://"),
        ] {
            for cut in 0..bytes.len() {
                assert_eq!(passed_on(&bytes, cut), bytes, "cut at {cut}");
            }
        }
    }
}
