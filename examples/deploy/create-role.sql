-- The role of the bridges and workers. It owns one database, and is no superuser.
-- make-secrets.sh puts this file beside the passwords, and PostgreSQL's image runs it when its volume is empty.
\set password `cat /etc/roamcast/database-password`
CREATE ROLE roamcast LOGIN PASSWORD :'password';
CREATE DATABASE roamcast OWNER roamcast;
