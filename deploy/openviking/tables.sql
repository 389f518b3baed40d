-- Creates the tables of OpenViking's replicas in an empty PostgreSQL database (docs/guides/production.md).
-- Run it with psql at the top of OpenViking's sources, because its wheel lacks the file for the queues.
\set ON_ERROR_STOP on

\i openviking/server/account_stores/sql/postgres/init.sql
\i openviking/service/sql/task_store_postgres_init.sql
\i openviking/service/sql/001_watch_tasks_postgres.sql
\i openviking/service/sql/compile_store_postgres_init.sql
\i crates/ragfs/src/plugins/queuefs/postgres_schema.sql

-- OpenViking 0.6.0 does not start without this column, which its init.sql lacks.
ALTER TABLE ov_accounts_users ADD COLUMN IF NOT EXISTS frozen_files text;
