//! Mesos' calls: any bytes are refused or survive both encodings, and the master takes them.
#![no_main]

use isopod_offers_master::{Master, Settings, User};
use isopod_offers_wire::{Encoding, Message, Records};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let mut records = Records::default();
    records.push(bytes);
    while let Ok(Some(_)) = records.pop() {}
    for encoding in [Encoding::Json, Encoding::Protobuf] {
        for message in [Message::SchedulerCall, Message::ExecutorCall, Message::OperatorCall] {
            let Ok(call) = encoding.decode(message, bytes) else { continue };
            let encoded = Encoding::Protobuf.encode(message, &call);
            assert!(Encoding::Protobuf.decode(message, &encoded).is_ok());
            let mut master = Master::new(Settings::default(), [0; 32], 0);
            match message {
                Message::SchedulerCall => {
                    drop(master.scheduler_call(&User::default(), None, &call))
                }
                Message::OperatorCall => drop(master.operator_call(&call)),
                _ => {}
            }
            master.poll();
        }
    }
});
