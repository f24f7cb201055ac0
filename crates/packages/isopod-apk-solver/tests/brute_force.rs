//! Random small universes: the solver finds a solution exactly when trying every subset does.

use isopod_apk_format::{Checksum, Dependency, PackageInfo};
use isopod_apk_solver::{Flags, Request, Source, Universe, solve};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }

    /// Returns a dependency on a package other than `own`, a versioned name or a virtual one.
    fn dependency(&mut self, own: &str) -> String {
        let names: Vec<_> =
            NAMES.into_iter().chain(["so", "virtual"]).filter(|name| *name != own).collect();
        let name = names[self.below(names.len())];
        let constraint =
            if name == "virtual" { "" } else { ["", "", "", "=1", ">1", "<2"][self.below(6)] };
        format!("{}{name}{constraint}", if self.below(6) == 0 { "!" } else { "" })
    }
}

fn universe(packages: &[PackageInfo]) -> Universe {
    let mut universe = Universe::default();
    universe.sources.push(Source { tag: String::new(), reachable: true });
    for info in packages {
        let id = universe.add(info.clone());
        universe[id].repositories = 1;
    }
    universe
}

/// The definition of a solution, written without regard to the solver.
fn is_solution(chosen: &[&PackageInfo], world: &[String]) -> bool {
    let holds = |owner: Option<&PackageInfo>, dependency: Dependency<'_>| {
        let mut providers = chosen.iter().filter(|info| info.satisfies(&dependency));
        if dependency.conflict {
            providers.all(|info| Some(*info) == owner)
        } else {
            providers.next().is_some()
        }
    };
    let mut owned: Vec<_> = chosen
        .iter()
        .flat_map(|info| info.provided())
        .filter(|(_, version)| !version.is_empty())
        .collect();
    owned.sort_unstable();
    owned.windows(2).all(|pair| pair[0].0 != pair[1].0)
        && world.iter().all(|text| holds(None, Dependency::parse(text)))
        && chosen.iter().all(|info| {
            Dependency::list(&info.depends).all(|dependency| holds(Some(info), dependency))
        })
}

#[test]
fn agrees_with_brute_force() {
    let mut solvable = 0;
    for seed in 0..2000 {
        let mut random = Random(seed);
        let mut packages = Vec::new();
        for (name, version) in NAMES.iter().flat_map(|name| [(*name, "1"), (*name, "2")]) {
            let provides = ["", "", "", "virtual", "so=1", "so=2"][random.below(6)];
            let depends: Vec<_> = (0..random.below(3)).map(|_| random.dependency(name)).collect();
            packages.push(PackageInfo {
                id: Checksum::new(format!("{name}{version}").as_bytes()),
                name: name.into(),
                version: version.into(),
                provides: provides.into(),
                provider_priority: 1 + random.below(2) as u64,
                depends: depends.join(" ").into(),
                ..PackageInfo::default()
            });
        }
        let world: Vec<_> = (0..=random.below(3)).map(|_| random.dependency("")).collect();
        let mut universe = universe(&packages);
        for name in NAMES.iter().filter(|_| seed % 2 == 0) {
            let id = universe.named(name).nth(random.below(4));
            id.inspect(|&id| universe[id].installed = Some(String::new()));
        }
        let subset = |bits: u32| {
            packages
                .iter()
                .enumerate()
                .filter(|(i, _)| bits >> i & 1 == 1)
                .map(|(_, info)| info)
                .collect::<Vec<_>>()
        };
        let exists = (0..1 << packages.len())
            .filter(|bits| bits & bits >> 1 & 0x155 == 0)
            .any(|bits| is_solution(&subset(bits), &world));
        let request =
            Request { world, flags: Flags::UPGRADE.when(seed % 4 == 0), ..Request::default() };
        let listing = || {
            packages
                .iter()
                .map(|info| format!("{info} D:{} p:{}\n", info.depends, info.provides))
                .collect::<String>()
        };
        match solve(&universe, &request) {
            Ok(changes) => {
                let chosen: Vec<_> =
                    changes.iter().filter_map(|change| Some(&universe[change.new?].info)).collect();
                assert!(
                    is_solution(&chosen, &request.world),
                    "seed {seed}: {:?}\n{}{changes:?}",
                    request.world,
                    listing()
                );
                for (id, _) in universe.installed() {
                    assert_eq!(
                        changes.iter().filter(|change| change.old == Some(id)).count(),
                        1,
                        "seed {seed}"
                    );
                }
                solvable += 1;
            }
            Err(problem) => {
                assert!(!exists, "seed {seed}: {:?}\n{}{problem}", request.world, listing())
            }
        }
    }
    assert!((500..1900).contains(&solvable), "{solvable} of the universes are solvable");
}

#[test]
fn a_long_chain_of_dependencies_fits_the_stack() {
    let package = |number: u32| PackageInfo {
        id: Checksum::new(&number.to_le_bytes()),
        name: format!("p{number}").into(),
        version: "1".into(),
        depends: format!("p{}", (number + 1) % 20_000).into(),
        ..PackageInfo::default()
    };
    let universe = universe(&(0..20_000).map(package).collect::<Vec<_>>());
    let changes = solve(&universe, &Request { world: vec!["p0".to_owned()], ..Request::default() });
    assert_eq!(changes.map(|changes| changes.len()), Ok(20_000));
}
