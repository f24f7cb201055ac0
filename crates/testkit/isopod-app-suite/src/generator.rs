//! Draws a project, its commands, and who runs each of them where.

use crate::Actor::{self, Dashboard, LimitedKey, Root, Sudo};
use crate::Sender::{Archive, Colleague, Laptop, Push};
use crate::model::Record;
use crate::{Command, History, Project, Step};

const STEPS: u32 = 8;
const SERVERS: usize = 3;

struct Random(u64);

/// Returns the history with this seed.
#[must_use]
pub fn generate(seed: u64) -> History {
    let mut random = Random(seed);
    let project = Project {
        has_data_path: random.below(2) == 0,
        has_overlay: random.below(3) == 0,
        has_private_image: random.below(3) == 0,
        has_build: random.below(3) == 0,
        has_edits: random.below(3) == 0,
    };

    let mut record = Record::default();
    let draw = |index: u32| {
        let (command, actor) = if index == 1 {
            // The first deployment brings the registry's login, and places the data.
            let senders =
                if project.has_private_image { &[Laptop][..] } else { &[Laptop, Archive, Push] };
            (Command::Up(index, random.pick(senders)), random.pick(&[Root, Sudo]))
        } else if index == STEPS && record.admits(&Command::Restore) {
            // A backup shows nothing until it is restored.
            (Command::Restore, Root)
        } else {
            let mut commands = std::iter::repeat_with(|| random.command(index));
            let command = commands.find(|it| record.admits(it)).expect("the iterator is infinite");
            let actor = random.pick(actors(&command));
            (command, actor)
        };
        let expected = record.apply(&command);
        Step { command, actor, server: random.below(SERVERS), expected }
    };
    let steps = (1..=STEPS).map(draw).collect();
    History { name: format!("seed{seed}"), project, steps }
}

/// Returns the actors that may run a command.
fn actors(command: &Command) -> &'static [Actor] {
    match command {
        Command::Up(_, Archive | Push)
        | Command::BrokenUp(_, Archive | Push)
        | Command::CutOffUp(_, Archive | Push)
        | Command::SetPassword(_)
        | Command::Scale(_) => &[Root, Sudo, LimitedKey],
        Command::Set(..) | Command::Rollback => &[Root, Sudo, LimitedKey, Dashboard],
        Command::Stop | Command::Start => &[Root, Sudo, Dashboard],
        _ => &[Root, Sudo],
    }
}

impl Random {
    /// Draws with SplitMix64, whose neighbouring seeds have nothing in common.
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from(mixed >> 33).expect("31 bits") % limit
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// `Start` and `Restore` are seldom admitted, and so have more weight.
    fn command(&mut self, index: u32) -> Command {
        let sender = self.pick(&[Laptop, Colleague, Archive, Push]);
        match self.below(50) {
            0..=7 => Command::Up(index, sender),
            8..=9 => Command::BrokenUp(index, sender),
            10 => Command::CutOffUp(index, sender),
            11 => Command::UpAndGreet(index, format!("hello{index}")),
            12 => Command::Set("WEB_MODE", "exit".to_owned()),
            13..=18 => Command::Set("GREETING", format!("hello{index}")),
            19..=20 => Command::SetPassword(format!("secret{index}")),
            21..=25 => Command::Rollback,
            26..=28 => Command::Scale(2),
            29..=30 => Command::Stop,
            31..=35 => Command::Start,
            36 => Command::BackUp,
            37..=46 => Command::Restore,
            47..=48 => Command::Move,
            _ => Command::Down,
        }
    }
}
