create table if not exists notes (note text primary key);
insert into notes values ('migrated') on conflict do nothing;
