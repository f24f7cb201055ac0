#!/bin/sh
# replay.sh DIRECTORY: has PostgreSQL recover a copy of its data up to the end of the log in it, and stop.
set -eu
cd "$1"
# The process ID is one of another container.
rm -f postmaster.pid
# Unlike the recovery from a crash, this one also follows a clean shutdown, and notes where it has ended.
touch recovery.signal

# Nothing but the recovery may change rows. The service's command may have set higher limits, which the data then needs.
pg_ctl start --silent --timeout 86400 --pgdata . --options "-c restore_command=false -c recovery_target_timeline=current \
    -c hot_standby=off -c archive_mode=off -c autovacuum=off -c max_worker_processes=0 -c max_prepared_transactions=1000 \
    -c wal_level=logical -c max_replication_slots=1000 -c shared_buffers=128MB -c ssl=off \
    -c listen_addresses=127.0.0.1 -c unix_socket_directories= -c logging_collector=off -c log_destination=stderr"
until grep -q ^ready postmaster.pid; do
    pg_ctl status --pgdata . >/dev/null
    sleep 0.1
done
pg_ctl stop --silent --mode fast --timeout 86400 --pgdata .
