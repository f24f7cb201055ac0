//! Service specs: no request body may make the checks or the translation panic.
#![no_main]

use isopod_swarm_model::{Kind, Record, Service, check_service, decode, service, translate};

libfuzzer_sys::fuzz_target!(|body: &[u8]| {
    let Ok(mut spec) = decode(body, "ServiceSpec") else { return };
    if check_service(&spec).is_ok() {
        service::default_mode(&mut spec);
        let mut record = Record::new(Kind::Service, "name", "id", spec, Default::default());
        service::allocate(&mut record, &[], Default::default()).ok();
        translate(Service(&record), &[], &[], 0).ok();
    }
});
