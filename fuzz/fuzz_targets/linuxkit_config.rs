//! LinuxKit's YAML, image labels, `build.yml` and init's units: any text is accepted or rejected.
#![no_main]

use isopod_linuxkit::{Bundle, Config, ImageDefaults, Item, Package};

libfuzzer_sys::fuzz_target!(|text: &str| {
    let mut config = Config::default();
    let _ = config.append("f", text).and_then(|()| config.validate());
    let image = ImageDefaults { label: text.into(), ..ImageDefaults::default() };
    let _ = Bundle::new(&config, &Item::default(), &image);
    let _ = Package::parse("f", text);
    let _ = isopod_init_config::Unit::from_json(text.as_bytes());
});
