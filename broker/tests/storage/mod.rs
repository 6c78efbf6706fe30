//! Storage tests: persistence across crashes and disk faults.

mod backup;
pub(crate) mod damage_matrix;
pub(crate) mod damaged_segments;
mod durable;
mod failed_sync;
mod full_disk;
mod identity;
mod kill;
mod lost_entries;
mod packet_identifiers;
mod queues_on_disk;
mod recovery;
mod released;
mod torn_log;

#[test]
fn a_follower_heals_a_flipped_bit_in_each_kind_of_file() {
    let directory = tempfile::tempdir().unwrap();
    let program = failed_sync::program(directory.path(), &directory.path().join("never"));
    damage_matrix::heals(
        broker_admin_api::Role::Follower,
        &[damage_matrix::Damage::FlippedBit],
        &program,
    );
}
