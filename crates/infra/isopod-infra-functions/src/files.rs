//! Paths, files and templates.

use std::io::ErrorKind;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use isopod_base::hex;
use isopod_base::path::clean;
use isopod_infra_language::{self as language, CallError, Scope, Source, Traversal};
use isopod_infra_values::{Type, Value, quote};
use md5::Md5;
use regex::Regex;
use sha1::Sha1;
use sha2::{Digest, Sha256, Sha512};

use crate::Mode::{Shallow, Strict};
use crate::{Call, Entry, Functions, Outcome, bad, strings};

const MAX_TEMPLATE_DEPTH: usize = 64;
const MAX_DIRECTORY_DEPTH: usize = 64;

pub(crate) const TABLE: &[Entry] = &[
    ("abspath(path string) string", Strict, |c| {
        Ok(clean(&std::env::current_dir()?.join(c.text(0)).to_string_lossy()).into())
    }),
    ("dirname(path string) string", Strict, |c| {
        Ok(clean(&c.text(0)[..c.text(0).rfind('/').map_or(0, |at| at + 1)]).into())
    }),
    ("basename(path string) string", Strict, |c| {
        Ok(c.text(0)
            .rsplit('/')
            .find(|part| !part.is_empty())
            .unwrap_or(if c.text(0).is_empty() { "." } else { "/" })
            .into())
    }),
    ("pathexpand(path string) string", Strict, |c| Ok(expand(c.text(0))?.into())),
    ("file(path string) string", Strict, |c| Ok(read_text(c)?.into())),
    ("filebase64(path string) string", Strict, |c| Ok(BASE64.encode(read(c)?).into())),
    ("filebase64sha256(path string) string", Strict, |c| {
        Ok(BASE64.encode(Sha256::digest(read(c)?)).into())
    }),
    ("filebase64sha512(path string) string", Strict, |c| {
        Ok(BASE64.encode(Sha512::digest(read(c)?)).into())
    }),
    ("filemd5(path string) string", Strict, |c| Ok(hex::encode(Md5::digest(read(c)?)).into())),
    ("filesha1(path string) string", Strict, |c| Ok(hex::encode(Sha1::digest(read(c)?)).into())),
    (
        "filesha256(path string) string",
        Strict,
        |c| Ok(hex::encode(Sha256::digest(read(c)?)).into()),
    ),
    (
        "filesha512(path string) string",
        Strict,
        |c| Ok(hex::encode(Sha512::digest(read(c)?)).into()),
    ),
    ("fileexists(path string) bool", Strict, |c| match std::fs::metadata(file_path(c)?) {
        Ok(metadata) if metadata.is_file() => Ok(true.into()),
        Ok(_) => Err(bad(0, format!("{} is not a regular file", quote(c.text(0))))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false.into()),
        Err(error) => Err(error.into()),
    }),
    ("fileset(path string, pattern string) set:string", Strict, file_set),
    ("templatefile(path string, vars any) any", Shallow, |c| {
        // Unlike `file`, which returns the content as it is, this parses source text.
        render(c, c.text(0), &isopod_base::text::decode(&read(c)?).map_err(|why| bad(0, why))?)
    }),
    ("templatestring(data string, vars any) any", Shallow, |c| render(c, "<template>", c.text(0))),
];

fn expand(path: &str) -> Outcome<String> {
    match path.strip_prefix('~') {
        None => Ok(path.into()),
        Some(rest) if rest.is_empty() || rest.starts_with('/') => {
            Ok(clean(&(std::env::var("HOME").map_err(|_| "HOME is not set")? + rest)))
        }
        Some(_) => Err("cannot expand user-specific home dir".into()),
    }
}

/// Returns the file that the first argument names.
fn file_path(call: &Call<'_>) -> Outcome<String> {
    confined(call, expand(call.text(0))?)
}

/// Fails if a path leads out of [`Functions::file_root`], whether or not a file exists there.
fn confined(call: &Call<'_>, path: String) -> Outcome<String> {
    let Some(root) = &call.functions.file_root else { return Ok(path) };
    let path = clean(&path);
    let absolute = std::path::absolute(&path)?;
    let existing = absolute.ancestors().find(|it| it.symlink_metadata().is_ok());
    let real = existing.map(Path::canonicalize).and_then(Result::ok);

    let real_root = root.canonicalize()?;
    if real.is_some_and(|real| real.starts_with(real_root)) {
        return Ok(path);
    }
    let root = root.display();
    Err(bad(
        0,
        format!("before the plan, a downloaded module may read only its own files, in {root}"),
    ))
}

fn read(call: &Call<'_>) -> Outcome<Vec<u8>> {
    std::fs::read(file_path(call)?).map_err(|error| match error.kind() {
        ErrorKind::NotFound => bad(
            0,
            format!(
                "no file exists at {}; this function works only with files that are distributed \
                 as part of the configuration source code",
                quote(call.text(0))
            ),
        ),
        _ => bad(0, format!("cannot read {}: {error}", quote(call.text(0)))),
    })
}

fn read_text(call: &Call<'_>) -> Outcome<String> {
    Ok(String::from_utf8(read(call)?).map_err(|_| {
        format!(
            "contents of {} are not valid UTF-8; use the filebase64 function to obtain the Base64 \
             encoded contents",
            quote(call.text(0))
        )
    })?)
}

fn file_set(call: &Call<'_>) -> Outcome {
    // The pattern is always relative to the path.
    let pattern = clean(call.text(1).trim_start_matches('/'));
    let fixed = &pattern[..pattern.find(['*', '?', '[', '{', '\\']).unwrap_or(pattern.len())];
    let prefix = &fixed[..fixed.rfind('/').map_or(0, |at| at + 1)];
    let depth = if pattern.contains("**") {
        MAX_DIRECTORY_DEPTH
    } else {
        pattern[prefix.len()..].matches('/').count()
    };
    let mut found = Vec::new();
    let root = confined(call, clean(call.text(0)))?;
    collect(&root, prefix, depth, &glob(&pattern)?, &mut found);
    found.retain(|name| confined(call, format!("{root}/{name}")).is_ok());

    let names = found.iter().map(|name| relative_to(&root, name).into());
    Ok(Value::set(&Type::String, names.collect()))
}

/// Returns the shortest path from `root` to `ROOT/NAME`, where `name` may leave `root` and come back.
fn relative_to(root: &str, name: &str) -> String {
    let target = clean(&format!("{root}/{name}"));
    let [from, to] = [root, &target]
        .map(|path| Vec::from_iter(path.split('/').filter(|part| !matches!(*part, "" | "."))));

    let shared = from.iter().zip(&to).take_while(|(a, b)| a == b).count();
    "../".repeat(from.len() - shared) + &to[shared..].join("/")
}

fn collect(root: &str, prefix: &str, depth: usize, pattern: &Regex, found: &mut Vec<String>) {
    for entry in
        std::fs::read_dir(clean(&format!("{root}/{prefix}"))).into_iter().flatten().flatten()
    {
        let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
        if depth > 0 && entry.path().is_dir() {
            collect(root, &format!("{name}/"), depth - 1, pattern, found);
        } else if pattern.is_match(&name) && entry.path().is_file() {
            found.push(name);
        }
    }
}

fn glob(pattern: &str) -> Outcome<Regex> {
    let mut out = String::from("^");
    let mut braces = 0;
    // `**` crosses directories only as a whole component. A NUL stands for any number of them.
    let component = |part: &str| match part {
        "**/" => "\0".to_owned(),
        "**" => "\0*".to_owned(),
        other => other.replace("{**/", "{\0").replace(",**/", ",\0"),
    };
    let pattern: String = pattern.split_inclusive('/').map(component).collect();
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        out += &match c {
            '\0' => "(?:.*/)?".into(),
            '*' => "[^/]*".into(),
            '?' => "[^/]".into(),
            '{' => {
                braces += 1;
                "(?:".into()
            }
            '}' if braces > 0 => {
                braces -= 1;
                ")".into()
            }
            ',' if braces > 0 => "|".into(),
            '[' => format!("[{}]", chars.by_ref().take_while(|c| *c != ']').collect::<String>())
                .replacen("[!", "[^", 1),
            '\\' => regex::escape(&String::from_iter(chars.next())),
            _ => regex::escape(&c.to_string()),
        };
    }
    strings::compile(&(out + "$")).map_err(|_| bad(1, "invalid glob pattern"))
}

struct TemplateScope<'a> {
    variables: &'a Value,
    functions: Functions,
}

impl Scope for TemplateScope<'_> {
    fn resolve(&self, traversal: &Traversal) -> language::Result<(Value, usize)> {
        Ok((self.variables.get(&traversal.root).clone(), 0))
    }

    fn call(&self, name: &str, arguments: Vec<Value>) -> Result<Value, CallError> {
        self.functions.call(name, arguments)
    }
}

fn render(call: &Call<'_>, name: &str, text: &str) -> Outcome {
    let variables =
        call.args[1].attributes().ok_or_else(|| bad(1, "invalid vars value: must be a map"))?;
    let template_depth = call.functions.template_depth + 1;
    if template_depth > MAX_TEMPLATE_DEPTH {
        return Err("templates are nested more than 64 levels deep".into());
    }
    let template = language::parse_template(&Source::new(name, text))?;
    if let Some(missing) =
        template.references().iter().find(|reference| !variables.contains_key(&reference.root))
    {
        return Err(bad(
            1,
            format!(
                "vars map does not contain key {}, referenced at {}",
                quote(&missing.root),
                missing.span
            ),
        ));
    }
    let scope = TemplateScope {
        variables: &call.args[1],
        functions: Functions { template_depth, ..call.functions.clone() },
    };
    Ok(language::evaluate(&template, &scope)?.marked(call.args[1].deep_marks()))
}
