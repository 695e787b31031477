//! Runs real daemons on disks and file systems that are damaged, put back, full or stalled. The
//! tests that mount a file system need root, and are skipped with a message without it.

#![expect(
    clippy::unwrap_used,
    clippy::print_stderr,
    clippy::print_stdout,
    clippy::panic,
    reason = "a test with its own harness"
)]

mod area;
mod bed;
mod client;
#[expect(dead_code, reason = "these tests do not look at the keeper")]
#[path = "../common/mod.rs"]
mod common;
mod damage;
mod devices;
mod identity;
mod outages;
mod size;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::process::ExitCode;

macro_rules! tests {
    ($($module:ident::$name:ident,)*) => {
        [$((concat!(stringify!($module), "::", stringify!($name)), $module::$name as fn()),)*]
    };
}

fn main() -> ExitCode {
    if std::env::var_os(bed::CHILD).is_some() {
        // Fewer than many volumes need.
        let few = Rlimit { current: Some(32), ..getrlimit(Resource::Nofile) };
        setrlimit(Resource::Nofile, few).unwrap();
        return crm_block::main(Vec::new());
    }
    common::harness(&tests![
        area::a_reinstalled_node_finds_its_replica,
        area::a_disk_keeps_its_metadata_until_its_deletion_is_noted,
        area::a_disk_that_is_in_use_for_a_moment_is_waited_for,
        area::files_move_into_an_area_while_the_volume_is_written,
        area::the_area_moves_when_the_volume_outgrows_it,
        area::the_area_moves_on_a_disk_that_has_grown_only_a_little,
        area::a_volume_that_grows_to_the_end_of_its_disk_goes_on_with_files,
        area::a_stopped_volume_grows_only_if_its_disk_has_room,
        damage::a_new_worker_does_not_spread_damage,
        damage::a_reload_right_after_a_write_does_not_spread_damage,
        damage::a_block_that_nobody_has_does_not_hold_up_a_resync,
        damage::checksums_that_had_no_room_do_not_come_back,
        damage::two_verifications_at_once_both_end,
        damage::data_that_a_person_declares_good_is_not_held_against_old_checksums,
        devices::a_use_lasts_as_long_as_any_opener,
        devices::a_use_of_the_bare_file_lasts_as_long_as_any_opener,
        devices::a_use_that_has_lost_its_lease_fails_until_the_last_close,
        devices::no_node_is_left_of_a_device_that_died_with_its_keeper,
        devices::the_path_leads_to_the_volume_after_umount_has_freed_its_loop_device,
        devices::an_expectation_ends_unless_its_guest_has_the_device_open,
        identity::old_hints_do_not_refuse_a_disk,
        identity::a_disk_that_went_back_gets_all_data,
        identity::a_secondary_takes_another_device_at_once_but_no_other_disk,
        identity::a_blank_volume_keeps_its_data,
        identity::a_disk_with_other_data_is_refused_and_a_blank_one_is_filled,
        identity::the_label_and_the_checksums_of_the_last_release_are_read,
        outages::a_roused_volume_becomes_secondary_even_if_it_is_busy,
        outages::a_refused_definition_leaves_nothing,
        outages::a_stalled_disk_is_given_up_and_returns_through_the_bitmap,
        outages::a_discard_is_answered_at_once_and_later_requests_wait_for_it,
        outages::a_full_thin_disk_returns_when_it_has_room,
        outages::the_status_tells_when_writes_to_the_only_disk_fail,
        size::nine_terabytes_of_holes_are_synced_with_little_space_and_memory,
        size::a_first_sync_goes_on_after_a_power_cut,
        size::idle_volumes_take_no_threads,
    ])
}
