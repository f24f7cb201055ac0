//! `find`: walks trees, and evaluates an expression for each file.

mod actions;
mod parse;
mod tests_of_files;

use std::ffi::{OsStr, OsString};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;

use isobox_applet::users::Names;
use isobox_applet::{Applet, Context, Error, Result, Status, tree};
use rustix::fs::{AtFlags, FileType, Stat};
use rustix::io::Errno;

use actions::{Batch, Target};

/// The `find` applet, which evaluates an expression for each file in a tree.
pub(crate) const FIND: Applet = Applet::new(
    "find",
    find,
    "[-HLP] [PATH]... [EXPRESSION]\n\n\
     Search PATHs (default .) recursively and evaluate EXPRESSION (default -print)\n\n\
     \t-L, -follow\tFollow symlinks\n\
     \t-H\tFollow symlinks on the command line\n\
     \t-xdev, -mount\tStay on one file system\n\
     \t-maxdepth N, -mindepth N\tDescend at most, at least N levels\n\
     \t-depth, -d\tProcess a directory's contents before the directory\n\
     Operators: ( A ), ! A, A [-a] B, A -o B, A , B\n\
     Tests; N is +N (more), -N (less) or N:\n\
     \t-name, -iname, -path, -ipath, -lname, -ilname PATTERN\n\
     \t-regex, -iregex REGEX\tMatch the whole path; see also -regextype TYPE\n\
     \t-type, -xtype [fdlbcps]\n\
     \t-perm [-/+]MODE\tAll, any or exactly these permission bits\n\
     \t-readable, -writable, -executable\n\
     \t-mtime, -atime, -ctime N\tAge in days; -mmin, -amin, -cmin N: in minutes\n\
     \t-newer, -anewer, -cnewer FILE; -newerXY REFERENCE\n\
     \t-user, -group NAME; -uid, -gid N; -nouser, -nogroup\n\
     \t-size N[bcwkMG], -empty, -links N, -inum N, -samefile FILE, -fstype TYPE\n\
     \t-true, -false\n\
     Actions:\n\
     \t-print, -print0, -printf FORMAT, -ls, -fprint, -fprint0, -fprintf, -fls FILE\n\
     \t-exec, -ok PROGRAM ARGUMENT... ;\tRun PROGRAM for each file, substituted for {}\n\
     \t-exec PROGRAM ARGUMENT... {} +\tRun PROGRAM with many files at once\n\
     \t-execdir, -okdir\tLike -exec and -ok, in the file's directory\n\
     \t-delete, -prune, -quit",
);

/// The parsed command line.
struct Plan {
    expression: Expression,
    follow: Follow,
    depth_first: bool,
    one_system: bool,
    /// `-mindepth`
    min_depth: usize,
    /// `-maxdepth`
    max_depth: usize,
}

/// The symlinks to follow: `-P`, `-H` or `-L`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Follow {
    None,
    Named,
    All,
}

/// A test, an action or an operator. Each has a truth value. A `target` is an index into
/// [`Walk::targets`].
enum Expression {
    And(Vec<Expression>),
    Or(Vec<Expression>),
    /// The comma operator.
    Then(Vec<Expression>),
    Not(Box<Expression>),
    Test(tests_of_files::Test),
    Print {
        target: usize,
        end: u8,
    },
    PrintFormat {
        target: usize,
        format: Vec<u8>,
    },
    List {
        target: usize,
    },
    Execute {
        words: Vec<OsString>,
        ask: bool,
        in_directory: bool,
    },
    /// `-exec ... {} +`, by its index in [`Walk::batches`].
    ExecuteMany(usize),
    Delete,
    Prune,
    Quit,
}

/// The state of a walk.
struct Walk<'c, 'a> {
    cx: &'c mut Context<'a>,
    plan: Plan,
    targets: Vec<Target>,
    batches: Vec<Batch>,
    names: Names,
    now: (i64, u32),
    quit: bool,
}

/// The file that is being visited.
struct Visit<'f> {
    dir: BorrowedFd<'f>,
    name: &'f OsStr,
    path: &'f OsStr,
    /// The length of the part of the path that was named on the command line.
    start: usize,
    depth: usize,
    kind: FileType,
    stat: Option<Stat>,
    follow: bool,
    inode: u64,
    prune: bool,
}

impl Visit<'_> {
    /// Returns the file's status, calling the kernel at most once.
    fn stat(&mut self) -> Option<Stat> {
        if self.stat.is_none() {
            self.stat = look(self.dir, self.name, self.follow).ok();
        }
        self.stat
    }

    /// Returns the last component of the path.
    fn base(&self) -> &[u8] {
        let bytes = self.path.as_bytes();
        let end =
            bytes.iter().rposition(|&byte| byte != b'/').map_or(bytes.len().min(1), |at| at + 1);
        let start = memchr::memrchr(b'/', &bytes[..end.saturating_sub(1)]).map_or(0, |at| at + 1);
        &bytes[start..end]
    }
}

/// Returns a file's status. A dangling symlink is described as itself, even with `follow`.
fn look(dir: BorrowedFd<'_>, name: &OsStr, follow: bool) -> Result<Stat, Errno> {
    if follow {
        match rustix::fs::statat(dir, name, AtFlags::empty()) {
            Err(Errno::NOENT | Errno::LOOP) => {}
            outcome => return outcome,
        }
    }
    rustix::fs::statat(dir, name, AtFlags::SYMLINK_NOFOLLOW)
}

fn find(cx: &mut Context<'_>) -> Result<Status> {
    let words = std::mem::take(&mut cx.args);
    let (paths, plan, targets, batches) = parse::parse(cx, words)?;

    tree::allow_deep_trees();
    let mut walk = Walk {
        cx,
        plan,
        targets,
        batches,
        names: Names::default(),
        now: isobox_applet::time::now(),
        quit: false,
    };
    for path in &paths {
        if walk.quit {
            break;
        }
        walk.start(path)?;
    }

    walk.finish()?;
    Ok(walk.cx.status())
}

impl Walk<'_, '_> {
    /// Walks the tree of one operand.
    fn start(&mut self, path: &OsStr) -> Result<()> {
        let follow = self.plan.follow != Follow::None;
        let dir = self.cx.dir;
        match look(dir, path, follow) {
            Err(errno) => self.cx.report(&Error::path(path, errno)),
            Ok(stat) => {
                let file = Visit {
                    dir,
                    name: path,
                    path,
                    start: path.len(),
                    depth: 0,
                    kind: FileType::from_raw_mode(stat.st_mode),
                    stat: Some(stat),
                    follow,
                    inode: stat.st_ino,
                    prune: false,
                };
                let mut ancestors = Vec::new();
                self.visit(file, stat.st_dev, &mut ancestors)?;
            }
        }
        Ok(())
    }

    /// Evaluates the expression for a file, before its contents or, with `-depth`, after them.
    fn visit(
        &mut self,
        mut file: Visit<'_>,
        device: u64,
        ancestors: &mut Vec<(u64, u64)>,
    ) -> Result<()> {
        let apply = file.depth >= self.plan.min_depth;
        if apply && !self.plan.depth_first {
            self.evaluate(&mut file)?;
        }

        // `-prune` has no effect with `-depth`.
        let descend = file.kind.is_dir()
            && file.depth < self.plan.max_depth
            && (!file.prune || self.plan.depth_first)
            && !self.quit;
        if descend {
            self.descend(&mut file, device, ancestors)?;
        }

        if apply && self.plan.depth_first && !self.quit {
            self.evaluate(&mut file)?;
        }
        Ok(())
    }

    /// Visits a directory's entries. `device` is that of the operand, and `ancestors` are the
    /// directories above, by device and inode.
    fn descend(
        &mut self,
        file: &mut Visit<'_>,
        device: u64,
        ancestors: &mut Vec<(u64, u64)>,
    ) -> Result<()> {
        // Only `-xdev` and the search for symlink loops need the directory's status.
        let mut identity = (0, 0);
        if self.plan.one_system || self.plan.follow == Follow::All {
            let Some(stat) = file.stat() else { return Ok(()) };
            identity = (stat.st_dev, stat.st_ino);
            if self.plan.one_system && stat.st_dev != device {
                return Ok(());
            }
            if self.plan.follow == Follow::All && ancestors.contains(&identity) {
                let text = [b"'", file.path.as_bytes(), b"': file system loop"].concat();
                self.cx.report(&Error::bytes(text));
                return Ok(());
            }
        }

        let opened = tree::open(file.dir, file.name, file.follow)
            .and_then(|directory| Ok((tree::entries(&directory)?, directory)));
        let (entries, directory) = match opened {
            Ok(opened) => opened,
            Err(errno) => {
                self.cx.report(&Error::path(file.path, errno));
                return Ok(());
            }
        };

        ancestors.push(identity);
        let follow = self.plan.follow == Follow::All;
        for entry in entries {
            if self.quit {
                break;
            }
            let path = tree::join(file.path, &entry.name);
            let mut kind = entry.kind;
            let mut stat = None;
            // The directory entry's type saves a `stat`, where the file system gives one.
            if kind == FileType::Unknown || follow && kind.is_symlink() {
                match look(directory.as_fd(), &entry.name, follow) {
                    Ok(known) => {
                        kind = FileType::from_raw_mode(known.st_mode);
                        stat = Some(known);
                    }
                    // The file was removed after it was listed.
                    Err(Errno::NOENT) => continue,
                    Err(errno) => {
                        self.cx.report(&Error::path(&path, errno));
                        continue;
                    }
                }
            }

            let next = Visit {
                dir: directory.as_fd(),
                name: &entry.name,
                path: &path,
                start: file.start,
                depth: file.depth + 1,
                kind,
                stat,
                follow,
                inode: entry.inode,
                prune: false,
            };
            self.visit(next, device, ancestors)?;
        }

        ancestors.pop();
        Ok(())
    }

    fn evaluate(&mut self, file: &mut Visit<'_>) -> Result<bool> {
        // The expression is moved out for the call, because actions borrow the whole walk mutably.
        let expression = std::mem::replace(&mut self.plan.expression, Expression::Quit);
        let outcome = self.holds(&expression, file);
        self.plan.expression = expression;
        outcome
    }

    /// Evaluates operands in order until one has the value `wanted`.
    fn any_is(
        &mut self,
        wanted: bool,
        operands: &[Expression],
        file: &mut Visit<'_>,
    ) -> Result<bool> {
        for operand in operands {
            if self.holds(operand, file)? == wanted {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn holds(&mut self, expression: &Expression, file: &mut Visit<'_>) -> Result<bool> {
        if self.quit {
            return Ok(false);
        }
        Ok(match expression {
            Expression::And(operands) => !self.any_is(false, operands, file)?,
            Expression::Or(operands) => self.any_is(true, operands, file)?,
            Expression::Then(operands) => {
                operands.iter().try_fold(false, |_, operand| self.holds(operand, file))?
            }
            Expression::Not(inner) => !self.holds(inner, file)?,
            Expression::Test(test) => test.holds(file, self.now, &mut self.names),
            Expression::Prune => {
                file.prune = true;
                true
            }
            Expression::Quit => {
                self.quit = true;
                true
            }
            action => self.act(action, file)?,
        })
    }
}
