//! Reading, writing and deleting keys.

use std::io::{Read, Write};

use bytes::Bytes;
use isopod_etcd_client::proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use isopod_etcd_client::proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse,
};
use isopod_etcd_client::{Client, Error};

use super::{past, range};
use crate::context::Context;
use crate::failure::{BAD_FEATURE, ERROR, Failure};
use crate::flags::{Flags, number_error};
use crate::output::{Format, Output, Text, header_lines, line, print_fields, print_kv, write};
use crate::word::to_bytes;

pub(crate) async fn get(context: &Context) -> Result<(), Failure> {
    let mut request = range_request(&context.flags, &context.arguments)?;
    let client = context.client().await?;
    if context.flags.is_given("at-time") {
        if request.revision != 0 {
            return Err(Failure::arguments(
                "`--at-time` and `--rev` cannot be set at the same time, choose one",
            ));
        }
        request.revision =
            past::revision_at(context, &client, context.flags.text("at-time")).await?;
    }
    // Only the plain read falls back on the history, which an earlier revision may need.
    let response = match context.flags.is_on("stream") && request.revision == 0 {
        true => context.call(|| read_in_pieces(&client, &request)).await?,
        false => past::read(context, &client, &request).await?,
    };
    let mut output = context.output;
    if request.count_only && output.format != Format::Fields {
        return Err(Failure::arguments("--count-only is only for `--write-out=fields`"));
    }
    output.value_only = context.flags.is_on("print-value-only");
    if output.value_only && output.format != Format::Simple {
        return Err(Failure::arguments("print-value-only is only for `--write-out=simple`"));
    }
    show_range(output, &response)
}

/// Joins the pieces of a `RangeStream`. The last one has the header and the count.
async fn read_in_pieces(client: &Client, request: &RangeRequest) -> Result<RangeResponse, Error> {
    let mut stream = client.range_stream(request.clone()).await?;
    let mut whole = RangeResponse::default();
    while let Some(answer) = stream.message().await? {
        let piece = answer.range_response.unwrap_or_default();
        whole.kvs.extend(piece.kvs);
        whole = RangeResponse { kvs: whole.kvs, ..piece };
    }
    Ok(whole)
}

pub(crate) fn show_range(output: Output, response: &RangeResponse) -> Result<(), Failure> {
    output.message(
        "RangeResponse",
        response,
        &response.header,
        |text| range_lines(text, output, response),
        |text| range_fields(text, response),
    )
}

pub(super) fn range_lines(text: &mut Text, output: Output, response: &RangeResponse) {
    response.kvs.iter().for_each(|kv| print_kv(text, output, kv));
}

pub(super) fn range_fields(text: &mut Text, response: &RangeResponse) {
    response.kvs.iter().for_each(|kv| print_fields(text, "", kv));
    line!(text, "\"More\" : {}", response.more);
    line!(text, "\"Count\" : {}", response.count);
}

/// Builds the request of `get`, alone or in a transaction.
pub(super) fn range_request(flags: &Flags, arguments: &[String]) -> Result<RangeRequest, Failure> {
    let (key, end) = key_and_end(flags, arguments, "get")?;
    let keys_only = flags.is_on("keys-only");
    let count_only = flags.is_on("count-only");
    if keys_only && count_only {
        return Err(Failure::arguments(
            "`--keys-only` and `--count-only` cannot be set at the same time, choose one",
        ));
    }
    let serializable = !is_linearizable(flags)?;
    let order = flags.text("order");
    let sort_order = match order.to_uppercase().as_str() {
        "" => SortOrder::None,
        "ASCEND" => SortOrder::Ascend,
        "DESCEND" => SortOrder::Descend,
        _ => return Err(Failure::new(BAD_FEATURE, format!("bad sort order {order}"))),
    };
    let target = flags.text("sort-by");
    let sort_target = match target.to_uppercase().as_str() {
        "" | "KEY" => SortTarget::Key,
        "CREATE" => SortTarget::Create,
        "MODIFY" => SortTarget::Mod,
        "VALUE" => SortTarget::Value,
        "VERSION" => SortTarget::Version,
        _ => return Err(Failure::new(BAD_FEATURE, format!("bad sort target {target}"))),
    };
    Ok(RangeRequest {
        key,
        range_end: end,
        limit: flags.number("limit"),
        revision: flags.number("rev").max(0),
        sort_order: sort_order.into(),
        sort_target: sort_target.into(),
        serializable,
        keys_only,
        count_only,
        min_mod_revision: flags.number("min-mod-rev"),
        max_mod_revision: flags.number("max-mod-rev"),
        min_create_revision: flags.number("min-create-rev"),
        max_create_revision: flags.number("max-create-rev"),
    })
}

/// Whether `--consistency` asks for the newest state.
pub(super) fn is_linearizable(flags: &Flags) -> Result<bool, Failure> {
    match flags.text("consistency") {
        "l" => Ok(true),
        "s" => Ok(false),
        other => Err(Failure::new(BAD_FEATURE, format!("unknown consistency flag {other:?}"))),
    }
}

fn key_and_end(
    flags: &Flags,
    arguments: &[String],
    command: &str,
) -> Result<(Bytes, Bytes), Failure> {
    let by_prefix = flags.is_on("prefix");
    let from_key = flags.is_on("from-key");
    if by_prefix && from_key {
        return Err(Failure::arguments(
            "`--prefix` and `--from-key` cannot be set at the same time, choose one",
        ));
    }
    let (key, end) = match arguments {
        [key] => (key, None),
        [_, _, ..] if by_prefix || from_key => {
            return Err(Failure::arguments(
                "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
            ));
        }
        [key, end] => (key, Some(end.as_str())),
        _ => {
            return Err(Failure::arguments(format!(
                "{command} command needs one argument as key and an optional argument as range_end"
            )));
        }
    };
    Ok(range(key, end, by_prefix, from_key))
}

pub(crate) async fn put(context: &Context) -> Result<(), Failure> {
    let request = put_request(&context.flags, &context.arguments)?;
    let client = context.client().await?;
    let response = context.call(|| client.put(request.clone())).await?;
    context.output.message(
        "PutResponse",
        &response,
        &response.header,
        |text| put_lines(text, context.output, &response),
        |text| put_fields(text, &response),
    )
}

pub(super) fn put_lines(text: &mut Text, output: Output, response: &PutResponse) {
    line!(text, "OK");
    response.prev_kv.iter().for_each(|kv| print_kv(text, output, kv));
}

pub(super) fn put_fields(text: &mut Text, response: &PutResponse) {
    response.prev_kv.iter().for_each(|kv| print_fields(text, "Prev", kv));
}

/// Builds the request of `put`, alone or in a transaction.
pub(super) fn put_request(flags: &Flags, arguments: &[String]) -> Result<PutRequest, Failure> {
    let usage =
        || Failure::arguments("put command needs 1 argument and input from stdin or 2 arguments");
    let key = arguments.first().ok_or_else(usage)?;
    let ignore_value = flags.is_on("ignore-value");
    if ignore_value && arguments.len() > 1 {
        return Err(Failure::arguments(
            "put command needs only 1 argument when 'ignore-value' is set",
        ));
    }
    let value = match arguments.get(1) {
        Some(value) => to_bytes(value),
        None if ignore_value => Bytes::new(),
        None => {
            let mut value = Vec::new();
            let read = std::io::stdin().lock().read_to_end(&mut value);
            read.ok().filter(|length| *length > 0).ok_or_else(usage)?;
            value.into()
        }
    };
    let lease = flags.text("lease");
    let lease = i64::from_str_radix(lease, 16).map_err(|_| {
        let reason = number_error("ParseInt", lease);
        Failure::arguments(format!("bad lease ID ({reason}), expecting ID in Hex"))
    })?;
    Ok(PutRequest {
        key: to_bytes(key),
        value,
        lease,
        prev_kv: flags.is_on("prev-kv"),
        ignore_value,
        ignore_lease: flags.is_on("ignore-lease"),
    })
}

pub(crate) async fn del(context: &Context) -> Result<(), Failure> {
    let request = delete_request(&context.flags, &context.arguments)?;
    let client = context.client().await?;
    let response = context.call(|| client.delete_range(request.clone())).await?;
    context.output.message(
        "DeleteRangeResponse",
        &response,
        &response.header,
        |text| delete_lines(text, context.output, &response),
        |text| delete_fields(text, &response),
    )
}

pub(super) fn delete_lines(text: &mut Text, output: Output, response: &DeleteRangeResponse) {
    line!(text, "{}", response.deleted);
    response.prev_kvs.iter().for_each(|kv| print_kv(text, output, kv));
}

pub(super) fn delete_fields(text: &mut Text, response: &DeleteRangeResponse) {
    line!(text, "\"Deleted\" : {}", response.deleted);
    response.prev_kvs.iter().for_each(|kv| print_fields(text, "Prev", kv));
}

/// Builds the request of `del`, alone or in a transaction.
pub(super) fn delete_request(
    flags: &Flags,
    arguments: &[String],
) -> Result<DeleteRangeRequest, Failure> {
    let (key, range_end) = key_and_end(flags, arguments, "del")?;
    Ok(DeleteRangeRequest { key, range_end, prev_kv: flags.is_on("prev-kv") })
}

pub(crate) async fn compaction(context: &Context) -> Result<(), Failure> {
    let [revision] = context.exactly("compaction command needs 1 argument")?;
    let revision: i64 =
        revision.parse().map_err(|_| Failure::new(ERROR, number_error("ParseInt", revision)))?;
    let request = CompactionRequest { revision, physical: context.flags.is_on("physical") };
    let client = context.client().await?;
    context.call(|| client.compact(request)).await?;
    write(format!("compacted revision {revision}\n").as_bytes())
}

/// The header before the fields of an answer within another.
pub(super) fn with_header(
    text: &mut Text,
    header: &Option<isopod_etcd_client::proto::etcdserverpb::ResponseHeader>,
    fields: impl FnOnce(&mut Text),
) {
    header_lines(text, header);
    fields(text);
}
