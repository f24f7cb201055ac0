//! Kubernetes requests: any bytes as the protobuf of a resource, a selector and a quantity.
#![no_main]

use isopod_kube_kinds::Resource;
use isopod_kube_schema::{FieldSelector, LabelSelector, Quantity, protobuf};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let Some((choice, bytes)) = data.split_first() else { return };
    let resource = &Resource::all()[usize::from(*choice) % Resource::all().len()];
    if let Ok(mut object) = protobuf::decode_message(resource.message(), bytes) {
        resource.set_defaults(&mut object);
        resource.validate("", &object, None);
        resource.cells(&object, 0);
    }
    let text = String::from_utf8_lossy(bytes);
    let _ = (text.parse::<LabelSelector>(), text.parse::<FieldSelector>());
    if let Ok(quantity) = text.parse::<Quantity>() {
        assert_eq!(quantity.to_string().parse(), Ok(quantity));
    }
});
