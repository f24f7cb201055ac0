//! Primitives for files, processes, the environment and the clock.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::fs::Mode;

use super::Primitive;
use crate::interpreter::{Interpreter, Outcome};
use crate::value::{Call, Value};

const MAX_FILE_BYTES: u64 = 32 << 20;

pub(super) const PRIMITIVES: &[Primitive] = &[
    ("System.library", 1, |ruby, call| {
        Ok(crate::library(&ruby.text_at(&call, 0)?).map_or(Value::Nil, Value::string))
    }),
    ("System.environment", 0, |_, _| {
        Ok(Value::hash(
            std::env::vars_os()
                .map(|(name, value)| (from_path(name.into()), from_path(value.into()))),
        ))
    }),
    ("System.now", 0, |_, _| {
        Ok(Value::Float(isopod_base::times::Timestamp::now().nanos() as f64 / 1e9))
    }),
    ("System.random", 0, |_, _| {
        Ok(Value::Int(i64::from_le_bytes(isopod_base::id::random_bytes()) & i64::MAX))
    }),
    ("System.processors", 0, |_, _| {
        Ok(Value::count(std::thread::available_parallelism().map_or(1, usize::from)))
    }),
    ("System.architecture", 0, |_, _| Ok(Value::string(std::env::consts::ARCH))),
    ("System.sleep", 1, |ruby, call| {
        std::thread::sleep(std::time::Duration::from_millis(ruby.size_at(&call, 0)? as u64));
        Ok(Value::Nil)
    }),
    ("System.print", 2, |ruby, call| {
        let text = ruby.text_at(&call, 0)?;
        let mut stream: Box<dyn Write> = if call.argument(1).is_true() {
            Box::new(io::stderr())
        } else {
            Box::new(io::stdout())
        };
        // A closed terminal must not fail the evaluation of a Vagrantfile.
        stream.write_all(text.as_bytes()).and_then(|()| stream.flush()).ok();
        Ok(Value::Nil)
    }),
    ("System.read_line", 0, |_, _| {
        Ok(io::stdin()
            .lines()
            .next()
            .and_then(Result::ok)
            .map_or(Value::Nil, |line| Value::string(line + "\n")))
    }),
    // Returns the mode, size and modification time, or nil.
    ("System.stat", 2, |ruby, call| {
        let path = ruby.text_at(&call, 0)?;
        let status = if call.argument(1).is_true() {
            fs::symlink_metadata(path)
        } else {
            fs::metadata(path)
        };
        Ok(status.map_or(Value::Nil, |status| {
            Value::array(
                [status.mode().into(), status.size() as i64, status.mtime()].map(Value::Int),
            )
        }))
    }),
    ("System.read", 1, |ruby, call| on_path(ruby, &call, &read)),
    ("System.read_source", 1, |ruby, call| on_path(ruby, &call, &read_source)),
    // Takes a path, the mode of a new file, and whether it must be new and whether to truncate it.
    ("System.create", 4, |ruby, call| {
        let mut options = File::options();
        options.write(true).create(true).mode(ruby.size_at(&call, 1)? as u32);
        options.create_new(call.argument(2).is_true()).truncate(call.argument(3).is_true());
        on_path(ruby, &call, &|path| options.open(path).map(|_| Value::Nil))
    }),
    // Takes a path, a text, and the offset to write at, or nil for the end.
    ("System.write", 3, |ruby, call| {
        let text = ruby.text_at(&call, 1)?;
        let offset = call.argument(2).is_true().then(|| ruby.size_at(&call, 2)).transpose()?;
        on_path(ruby, &call, &|path| {
            write(path, text.as_bytes(), offset).map(|()| Value::count(text.len()))
        })
    }),
    ("System.children", 1, |ruby, call| {
        on_path(ruby, &call, &|path| {
            Ok(Value::array(
                fs::read_dir(path)?.flatten().map(|entry| from_path(entry.file_name().into())),
            ))
        })
    }),
    ("System.realpath", 1, |ruby, call| {
        on_path(ruby, &call, &|path| fs::canonicalize(path).map(from_path))
    }),
    ("System.chdir", 1, |ruby, call| {
        on_path(ruby, &call, &|path| std::env::set_current_dir(path).map(done))
    }),
    ("System.mkdir", 2, |ruby, call| {
        let mut builder = fs::DirBuilder::new();
        builder.recursive(true).mode(ruby.size_at(&call, 1)? as u32);
        on_path(ruby, &call, &|path| builder.create(path).map(done))
    }),
    ("System.umask", 1, |ruby, call| {
        let mask = Mode::from_bits_truncate(ruby.size_at(&call, 0)? as u32);
        Ok(Value::Int(rustix::process::umask(mask).bits().into()))
    }),
    ("System.unlink", 1, |ruby, call| {
        on_path(ruby, &call, &|path| fs::remove_file(path).map(done))
    }),
    ("System.chmod", 2, |ruby, call| {
        let mode = ruby.size_at(&call, 1)? as u32;
        on_path(ruby, &call, &|path| {
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).map(done)
        })
    }),
    ("System.spawn", 5, spawn),
];

fn done((): ()) -> Value {
    Value::Int(0)
}

fn from_path(path: PathBuf) -> Value {
    Value::string(path.to_string_lossy())
}

fn read(path: &Path) -> io::Result<Value> {
    Ok(Value::string(String::from_utf8_lossy(&read_bytes(path)?)))
}

/// Reads a program. As in Ruby, a comment may be in any encoding.
fn read_source(path: &Path) -> io::Result<Value> {
    Ok(Value::string(isopod_base::text::decode_with_comments(&read_bytes(path)?)?))
}

fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if File::open(path)?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)? as u64 == MAX_FILE_BYTES {
        return Err(io::Error::other("the file is larger than 32 MiB"));
    }
    Ok(bytes)
}

/// Files are reopened for each write, so one that was created read-only is writable meanwhile.
fn write(path: &Path, bytes: &[u8], offset: Option<usize>) -> io::Result<()> {
    let open = || File::options().write(true).append(offset.is_none()).open(path);
    let mut file = match open() {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            let permissions = fs::metadata(path)?.permissions();
            fs::set_permissions(path, fs::Permissions::from_mode(permissions.mode() | 0o200))?;
            let file = open();
            fs::set_permissions(path, permissions)?;
            file?
        }
        other => other?,
    };
    match offset {
        Some(offset) => file.write_all_at(bytes, offset as u64),
        None => file.write_all(bytes),
    }
}

/// Applies an operation to the first argument, and raises its failure.
fn on_path(
    ruby: &mut Interpreter,
    call: &Call,
    operation: &dyn Fn(&Path) -> io::Result<Value>,
) -> Outcome {
    let path = ruby.text_at(call, 0)?;
    operation(Path::new(&path)).map_err(|error| {
        let class = match error.kind() {
            io::ErrorKind::NotFound => "ENOENT",
            io::ErrorKind::PermissionDenied => "EACCES",
            io::ErrorKind::AlreadyExists => "EEXIST",
            _ => "SystemCallError",
        };
        ruby.raise(class, format!("{error} - {path}"))
    })
}

/// Takes a program, its arguments, its environment, where its output goes (`capture`, `stderr` or
/// nil), and whether to capture its errors. Returns its status, output and errors.
fn spawn(ruby: &mut Interpreter, call: Call) -> Outcome {
    let mut command = Command::new(ruby.text_at(&call, 0)?);
    for argument in ruby.items(&call.argument(1))?.borrow().iter() {
        command.arg(ruby.text(argument)?);
    }
    command.env_clear().stdin(Stdio::inherit());
    for (name, value) in ruby.table(&call.argument(2))?.borrow().values() {
        command.env(ruby.text(name)?, ruby.text(value)?);
    }
    command.stdout(match ruby.display(&call.argument(3))?.as_str() {
        "capture" => Stdio::piped(),
        "stderr" => io::stderr().into(),
        _ => Stdio::inherit(),
    });
    command.stderr(if call.argument(4).is_true() { Stdio::piped() } else { Stdio::inherit() });
    let output = command.output().map_err(|error| {
        ruby.raise("ENOENT", format!("{error} - {}", command.get_program().display()))
    })?;
    let [stdout, stderr] =
        [output.stdout, output.stderr].map(|bytes| Value::string(String::from_utf8_lossy(&bytes)));
    Ok(Value::array([Value::Int(output.status.code().unwrap_or(255).into()), stdout, stderr]))
}
