//! `ipcs`, `ipcrm`: System V's queues, semaphores and shared memory.

use isobox_applet::time::Civil;
use isobox_applet::users::Names;
use isobox_applet::{Applet, Context, Error, Result, Spec, Status, number};
use isopod_sys::ipc::{Kind, queue_capacity, remove, semaphore};

/// The `ipcs` applet, which lists System V IPC objects.
pub(crate) const IPCS: Applet = Applet::new(
    "ipcs",
    ipcs,
    "[-aqms] [-tcplu]\n   \
     or: ipcs -q|-m|-s -i ID\n\n\
     Show System V IPC message queues, shared memory and semaphores\n\n\
     \t-q\tMessage queues\n\
     \t-m\tShared memory\n\
     \t-s\tSemaphores\n\
     \t-a\tAll (default)\n\
     \t-t\tShow times\n\
     \t-c\tShow creators and owners\n\
     \t-p\tShow PIDs\n\
     \t-l\tShow limits\n\
     \t-u\tShow a usage summary\n\
     \t-i ID\tShow details of one resource",
);
/// The `ipcrm` applet, which removes System V IPC objects.
pub(crate) const IPCRM: Applet = Applet::new(
    "ipcrm",
    ipcrm,
    "[-qms ID]... [-QMS KEY]... [-a]\n\n\
     Remove System V IPC message queues, shared memory or semaphores\n\n\
     \t-q, -m, -s\tRemove a queue, shared memory segment, semaphore set by ID\n\
     \t-Q, -M, -S\tLikewise by key\n\
     \t-a\tAll",
);

const IPCS_SPEC: Spec = Spec::new(
    "aqmstcplui:",
    "all:a queues:q shmems:m semaphores:s time:t creator:c pid:p limits:l summary:u id=:i",
);
const IPCRM_SPEC: Spec = Spec::new(
    "q:m:s:Q:M:S:a",
    "queue-id=:q shmem-id=:m semaphore-id=:s queue-key=:Q shmem-key=:M semaphore-key=:S all:a",
);

/// A kind: the letter of its option, its file in `/proc/sysvipc`, and its name in titles.
struct Table {
    letter: char,
    kind: Kind,
    file: &'static str,
    title: &'static str,
}

const TABLES: [Table; 3] = [
    Table { letter: 'q', kind: Kind::Queue, file: "msg", title: "Messages" },
    Table { letter: 'm', kind: Kind::Memory, file: "shm", title: "Shared Memory" },
    Table { letter: 's', kind: Kind::Semaphores, file: "sem", title: "Semaphore" },
];

/// The view of one kind under one option (`a` by default): the title, and the columns as
/// `HEADER=SOURCE:WIDTH`. The source is a kernel column, prefixed by a mark unless it is shown as a
/// plain number.
struct View(char, char, &'static str, &'static str);

const VIEWS: [View; 11] = [
    View(
        'a',
        'q',
        "Message Queues",
        "key=#key:10 msqid=msqid:10 owner=@uid:10 perms=%perms:10 used-bytes=cbytes:12 messages=qnum:12",
    ),
    View(
        'a',
        'm',
        "Shared Memory Segments",
        "key=#key:10 shmid=shmid:10 owner=@uid:10 perms=%perms:10 bytes=size:10 nattch=nattch:10 status=!perms:12",
    ),
    View(
        'a',
        's',
        "Semaphore Arrays",
        "key=#key:10 semid=semid:10 owner=@uid:10 perms=%perms:10 nsems=nsems:10",
    ),
    View(
        't',
        'q',
        "Message Queues Send/Recv/Change Times",
        "msqid=msqid:8 owner=@uid:10 send=^stime:20 recv=^rtime:20 change=^ctime:20",
    ),
    View(
        't',
        'm',
        "Shared Memory Attach/Detach/Change Times",
        "shmid=shmid:10 owner=@uid:10 attached=^atime:20 detached=^dtime:20 changed=^ctime:20",
    ),
    View(
        't',
        's',
        "Semaphore Operation/Change Times",
        "semid=semid:8 owner=@uid:10 last-op=^otime:26 last-changed=^ctime:26",
    ),
    View('c', 'q', "Message Queues Creators/Owners", CREATORS),
    View('c', 'm', "Shared Memory Segment Creators/Owners", CREATORS),
    View('c', 's', "Semaphore Arrays Creators/Owners", CREATORS),
    View(
        'p',
        'q',
        "Message Queues PIDs",
        "msqid=msqid:8 owner=@uid:10 lspid=lspid:10 lrpid=lrpid:10",
    ),
    View(
        'p',
        'm',
        "Shared Memory Creator/Last-op PIDs",
        "shmid=shmid:10 owner=@uid:10 cpid=cpid:10 lpid=lpid:10",
    ),
];
const CREATORS: &str = "id=:10 perms=%perms:10 cuid=@cuid:10 cgid=&cgid:10 uid=@uid:10 gid=&gid:10";

/// The detailed view of one object, with the kernel's column names between bars.
const DETAILS: [(char, &str); 3] = [
    (
        'q',
        "\nMessage Queue msqid=|msqid|\n\
        uid=|uid|\tgid=|gid|\tcuid=|cuid|\tcgid=|cgid|\tmode=|perms|\n\
        cbytes=|cbytes|\tqbytes=|qbytes|\tqnum=|qnum|\tlspid=|lspid|\tlrpid=|lrpid|\n\
        send_time=|stime|\nrcv_time=|rtime|\nchange_time=|ctime|\n",
    ),
    (
        'm',
        "\nShared memory Segment shmid=|shmid|\n\
        uid=|uid|\tgid=|gid|\tcuid=|cuid|\tcgid=|cgid|\nmode=|perms|\taccess_perms=|perms|\n\
        bytes=|size|\tlpid=|lpid|\tcpid=|cpid|\tnattch=|nattch|\n\
        att_time=|atime|\ndet_time=|dtime|\nchange_time=|ctime|\n",
    ),
    (
        's',
        "\nSemaphore Array semid=|semid|\n\
        uid=|uid|\t gid=|gid|\t cuid=|cuid|\t cgid=|cgid|\nmode=|perms|, access_perms=|perms|\n\
        nsems = |nsems|\notime = |otime|\nctime = |ctime|\n",
    ),
];

/// Limits: the kind, the text, and the number's file in `/proc/sys/kernel` and place there.
const LIMITS: [(char, &str, &str, usize); 10] = [
    ('q', "max queues system wide", "msgmni", 0),
    ('q', "max size of message (bytes)", "msgmax", 0),
    ('q', "default max size of queue (bytes)", "msgmnb", 0),
    ('m', "max number of segments", "shmmni", 0),
    ('m', "max seg size (kbytes)", "shmmax", 0),
    ('m', "max total shared memory (pages)", "shmall", 0),
    ('s', "max number of arrays", "sem", 3),
    ('s', "max semaphores per array", "sem", 0),
    ('s', "max semaphores system wide", "sem", 1),
    ('s', "max ops per semop call", "sem", 2),
];

/// Lines of a table by the names of its columns. The second column is the identifier.
struct Rows {
    names: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Rows {
    fn read(table: &Table) -> Result<Self> {
        let path = format!("/proc/sysvipc/{}", table.file);
        let text = std::fs::read_to_string(&path).map_err(|error| Error::path(&path, error))?;
        let words =
            |line: &str| line.split_ascii_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let mut lines = text.lines();
        let names = lines.next().map(words).unwrap_or_default();
        let rows =
            lines.map(words).filter(|row| row.len() == names.len() && row.len() > 1).collect();
        Ok(Self { names, rows })
    }

    fn number(&self, row: &[String], name: &str) -> i64 {
        let at = self.names.iter().position(|known| known == name);
        at.and_then(|at| row[at].parse().ok()).unwrap_or(0)
    }

    /// Formats one cell of a view from its source.
    fn cell(&self, row: &[String], source: &str, names: &mut Names) -> String {
        let number = self.number(row, source.trim_start_matches(|c: char| !c.is_alphabetic()));
        match source.chars().next() {
            None => row[1].clone(),
            Some('#') => format!("{:#010x}", number as i32),
            Some('@') => names.user(number as u32),
            Some('&') => names.group(number as u32),
            // The kernel writes the digits of an octal number.
            Some('%') => (number % 1000).to_string(),
            Some('!') => (if (number / 1000) & 1 == 1 { "dest" } else { "" }).to_owned(),
            Some('^') if number == 0 => "Not set".to_owned(),
            Some('^') => Civil::local(number, 0).format("%b %e %H:%M:%S"),
            Some(_) => number.to_string(),
        }
    }
}

fn ipcs(cx: &mut Context<'_>) -> Result<Status> {
    let mut wanted = Vec::new();
    let mut view = 'a';
    let mut one = None;
    let mut arguments = cx.parse(&IPCS_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'a' => wanted.extend(['q', 'm', 's']),
            'q' | 'm' | 's' => wanted.push(option),
            'i' => one = Some(number::unsigned(&arguments.value())?),
            't' | 'c' | 'p' | 'l' | 'u' => view = option,
            _ => return Err(arguments.unhandled(option)),
        }
    }
    arguments.operands_between(0, 0)?;
    if let Some(id) = one {
        let [letter] = wanted[..] else {
            return Err(Error::usage("-i needs one of -q, -m and -s"));
        };
        let table = TABLES.iter().find(|table| table.letter == letter);
        return table.map_or(Ok(Status::FAILURE), |table| details(cx, table, id));
    }
    for table in &TABLES {
        if !wanted.is_empty() && !wanted.contains(&table.letter) {
            continue;
        }
        match view {
            'l' => limits(cx, table)?,
            'u' => sums(cx, table)?,
            _ => rows(cx, table, view)?,
        }
    }
    cx.stdout.put(b"\n")?;
    Ok(Status::SUCCESS)
}

fn rows(cx: &mut Context<'_>, table: &Table, option: char) -> Result<()> {
    let Some(View(_, _, title, columns)) =
        VIEWS.iter().find(|view| view.0 == option && view.1 == table.letter)
    else {
        return Ok(());
    };
    let columns: Vec<(&str, &str, usize)> = columns
        .split(' ')
        .filter_map(|column| {
            let (header, rest) = column.split_once('=')?;
            let (source, width) = rest.split_once(':')?;
            Some((header, source, width.parse().ok()?))
        })
        .collect();
    let found = Rows::read(table)?;
    writeln!(cx.stdout, "\n------ {title} --------")?;
    let header = columns.iter().map(|(header, source, width)| {
        // The kernel's own name of the identifier.
        let header = if source.is_empty() { &found.names[1] } else { *header };
        format!("{header:<width$}")
    });
    let header = header.collect::<Vec<_>>().join(" ");
    writeln!(cx.stdout, "{header}")?;
    let mut names = Names::default();
    for row in &found.rows {
        let cells = columns.iter().map(|(_, source, width)| {
            let text = found.cell(row, source, &mut names);
            format!("{text:<width$}")
        });
        let line = cells.collect::<Vec<_>>().join(" ");
        writeln!(cx.stdout, "{line}")?;
    }
    Ok(())
}

/// All about one: its lines in the form of [`DETAILS`], and what only the kernel's calls tell.
fn details(cx: &mut Context<'_>, table: &Table, id: u64) -> Result<Status> {
    let found = Rows::read(table)?;
    let text = id.to_string();
    let Some(row) = found.rows.iter().find(|row| row[1] == text) else {
        return Err(Error::message(format!("id {id} not found")));
    };
    let number = |name: &str| match name {
        "qbytes" => queue_capacity(id as i32).unwrap_or(0) as i64,
        _ => found.number(row, name),
    };
    let form = DETAILS.iter().find(|(letter, _)| *letter == table.letter);
    // Every other piece is the name of a number.
    for (index, piece) in form.map_or("", |(_, form)| form).split('|').enumerate() {
        match (index % 2, piece) {
            (0, _) => cx.stdout.put(piece.as_bytes())?,
            (_, "perms") => write!(cx.stdout, "0{}", number(piece) % 1000)?,
            (_, time) if time.ends_with("time") => match number(time) {
                0 => cx.stdout.put(b"Not set")?,
                time => cx.stdout.put(Civil::local(time, 0).format("%c").as_bytes())?,
            },
            _ => write!(cx.stdout, "{}", number(piece))?,
        }
    }
    if table.letter == 's' {
        cx.stdout.put(b"semnum     value      ncount     zcount     pid\n")?;
        for index in 0..number("nsems") {
            let fail = |error| Error::path(&text, error);
            let [value, grow, zero, pid] = semaphore(id as i32, index as i32).map_err(fail)?;
            writeln!(cx.stdout, "{index:<10} {value:<10} {grow:<10} {zero:<10} {pid}")?;
        }
    }
    cx.stdout.put(b"\n")?;
    Ok(Status::SUCCESS)
}

fn limits(cx: &mut Context<'_>, table: &Table) -> Result<()> {
    writeln!(cx.stdout, "\n------ {} Limits --------", table.title)?;
    for (_, text, file, place) in LIMITS.iter().filter(|limit| limit.0 == table.letter) {
        let path = format!("/proc/sys/kernel/{file}");
        let numbers = std::fs::read_to_string(&path).map_err(|error| Error::path(&path, error))?;
        let number = numbers.split_ascii_whitespace().nth(*place).unwrap_or("0");
        match number.parse::<u64>() {
            Ok(bytes) if *file == "shmmax" => writeln!(cx.stdout, "{text} = {}", bytes / 1024)?,
            _ => writeln!(cx.stdout, "{text} = {number}")?,
        }
    }
    Ok(())
}

fn sums(cx: &mut Context<'_>, table: &Table) -> Result<()> {
    let found = Rows::read(table)?;
    let count = found.rows.len();
    let sum = |name: &str| found.rows.iter().map(|row| found.number(row, name)).sum::<i64>();
    let page = rustix::param::page_size() as i64;
    writeln!(cx.stdout, "\n------ {} Status --------", table.title)?;
    match table.letter {
        'q' => writeln!(
            cx.stdout,
            "allocated queues = {count}\n\
            used headers = {}\nused space = {} bytes",
            sum("qnum"),
            sum("cbytes")
        )?,
        'm' => writeln!(
            cx.stdout,
            "segments allocated {count}\n\
            pages allocated {}\npages resident  {}\npages swapped   {}",
            found.rows.iter().map(|row| (found.number(row, "size") + page - 1) / page).sum::<i64>(),
            sum("rss") / page,
            sum("swap") / page
        )?,
        _ => writeln!(
            cx.stdout,
            "used arrays = {count}\n\
            allocated semaphores = {}",
            sum("nsems")
        )?,
    }
    Ok(())
}

fn ipcrm(cx: &mut Context<'_>) -> Result<Status> {
    let mut targets = Vec::new();
    let mut all = false;
    let mut arguments = cx.parse(&IPCRM_SPEC);
    while let Some(option) = arguments.next()? {
        if option == 'a' {
            all = true;
            continue;
        }
        let Some(table) = TABLES.iter().find(|table| table.letter == option.to_ascii_lowercase())
        else {
            continue;
        };
        let value = arguments.value();
        if option.is_ascii_lowercase() {
            let id =
                i32::try_from(number::unsigned(&value)?).map_err(|_| number::invalid(&value))?;
            targets.push((table.kind, id));
            continue;
        }
        let text = value.to_string_lossy();
        let key = match text.strip_prefix("0x") {
            Some(digits) => u32::from_str_radix(digits, 16).ok(),
            None => text.parse().ok(),
        };
        let key = i64::from(key.ok_or_else(|| number::invalid(&value))?.cast_signed());
        let found = Rows::read(table)?;
        let row = found.rows.iter().find(|row| found.number(row, "key") == key);
        match row.and_then(|row| row[1].parse().ok()) {
            Some(id) => targets.push((table.kind, id)),
            None => cx.report(&Error::message(format!("invalid key ({text})"))),
        }
    }
    arguments.operands_between(0, 0)?;
    if all {
        for table in &TABLES {
            let found = Rows::read(table)?;
            targets.extend(
                found.rows.iter().filter_map(|row| Some((table.kind, row[1].parse().ok()?))),
            );
        }
    }
    if targets.is_empty() && !all && !cx.failed {
        return Err(Error::usage("nothing to remove"));
    }
    for (kind, id) in targets {
        if let Err(error) = remove(kind, id) {
            cx.report(&Error::doing("can't remove", id.to_string(), error));
        }
    }
    Ok(cx.status())
}
