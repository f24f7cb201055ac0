//! Prints responses in each of etcdctl's formats.
//!
//! A command says once what people see (`simple`) and which fields there are beyond the header;
//! the formats for programs follow from the message itself.

mod json;
mod kv;
mod table;

use std::io::Write;

use isopod_etcd_client::proto::etcdserverpb::ResponseHeader;
use prost::Message;

pub(crate) use json::{Document, header_fields, object};
pub(crate) use kv::{print_fields, print_kv};
pub(crate) use table::{Table, human_bytes};

use crate::failure::{BAD_FEATURE, Failure};

/// An output buffer, written out in one piece. Writing to it cannot fail.
pub(crate) type Text = Vec<u8>;

/// Adds a line to a [`Text`].
macro_rules! line {
    ($text:expr, $($arguments:tt)*) => {
        writeln!($text, $($arguments)*).expect("writing to memory cannot fail")
    };
}
pub(crate) use line;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Simple,
    Fields,
    Json,
    Protobuf,
    Table,
}

impl Format {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "simple" => Self::Simple,
            "fields" => Self::Fields,
            "json" => Self::Json,
            "protobuf" => Self::Protobuf,
            "table" => Self::Table,
            _ => return None,
        })
    }

    fn unsupported(self) -> Failure {
        let name = match self {
            Self::Simple => "simple",
            Self::Fields => "fields",
            Self::Json => "json",
            Self::Protobuf => "protobuf",
            Self::Table => "table",
        };
        Failure::new(BAD_FEATURE, format!("{name} not supported as output format"))
    }
}

/// The output settings for responses.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Output {
    pub(crate) format: Format,
    /// Keys, values and ids in hexadecimal.
    pub(crate) hex: bool,
    /// Values without their keys.
    pub(crate) value_only: bool,
}

impl Output {
    /// Shows a message of the protocol, named `name` in etcd's package.
    pub(crate) fn message<M: Message>(
        self,
        name: &str,
        message: &M,
        header: &Option<ResponseHeader>,
        simple: impl FnOnce(&mut Text),
        fields: impl FnOnce(&mut Text),
    ) -> Result<(), Failure> {
        match self.format {
            Format::Protobuf => write(&message.encode_to_vec()),
            Format::Json => {
                let hex = self.hex && name.starts_with("Member");
                let mut text = Document::new(name, message).hex_ids(hex).to_string().into_bytes();
                text.push(b'\n');
                write(&text)
            }
            _ => self.show(header, simple, fields),
        }
    }

    /// Shows a message that has no fields but its header, and whose simple form is one line.
    pub(crate) fn confirm(
        self,
        name: &str,
        message: &impl Message,
        header: &Option<ResponseHeader>,
        line: &str,
    ) -> Result<(), Failure> {
        self.message(name, message, header, |text| line!(text, "{line}"), |_| {})
    }

    /// Shows an answer whose document is not the message.
    pub(crate) fn document(
        self,
        document: impl FnOnce() -> String,
        header: &Option<ResponseHeader>,
        simple: impl FnOnce(&mut Text),
        fields: impl FnOnce(&mut Text),
    ) -> Result<(), Failure> {
        match self.format {
            Format::Json => write(format!("{}\n", document()).as_bytes()),
            // As etcdctl, of such answers only the header.
            Format::Protobuf => write(&header.unwrap_or_default().encode_to_vec()),
            _ => self.show(header, simple, fields),
        }
    }

    /// Shows rows that have a table; `simple` is the rows with commas.
    pub(crate) fn rows(
        self,
        table: &Table,
        document: impl FnOnce() -> String,
        fields: impl FnOnce(&mut Text),
    ) -> Result<(), Failure> {
        let mut text = Text::new();
        match self.format {
            Format::Table => text = table.to_string().into_bytes(),
            Format::Simple => table.rows.iter().for_each(|row| line!(text, "{}", row.join(", "))),
            Format::Json => line!(text, "{}", document()),
            Format::Fields => fields(&mut text),
            Format::Protobuf => return Err(self.format.unsupported()),
        }
        write(&text)
    }

    fn show(
        self,
        header: &Option<ResponseHeader>,
        simple: impl FnOnce(&mut Text),
        fields: impl FnOnce(&mut Text),
    ) -> Result<(), Failure> {
        let mut text = Text::new();
        match self.format {
            Format::Simple => simple(&mut text),
            Format::Fields => {
                header_lines(&mut text, header);
                fields(&mut text);
            }
            _ => return Err(self.format.unsupported()),
        }
        write(&text)
    }
}

/// The header, a line a field.
pub(crate) fn header_lines(text: &mut Text, header: &Option<ResponseHeader>) {
    let header = header.unwrap_or_default();
    line!(text, "\"ClusterID\" : {}", header.cluster_id);
    line!(text, "\"MemberID\" : {}", header.member_id);
    line!(text, "\"Revision\" : {}", header.revision);
    line!(text, "\"RaftTerm\" : {}", header.raft_term);
}

/// Writes to standard output at once, so that whoever reads lines gets whole ones.
pub(crate) fn write(text: &[u8]) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    Ok(out.write_all(text).and_then(|()| out.flush())?)
}
