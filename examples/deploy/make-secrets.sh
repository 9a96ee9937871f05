#!/bin/sh
# Create and maintain the secrets for compose.yaml and kubernetes.yaml. See docs/operations/containers.md.
#
# There are no default secrets. Each kind of container mounts one subfolder:
#   api/       the token file, and the certificate with its key
#   station/   the admin token, and the certificates to trust
#   bridge/    the backend's token and key, the token for holds, the database's password, and the certificates to trust
#   postgres/  the passwords of the role roamcast and of the superuser, read only when the database is created
#
# --renew keeps the key, the names and all other secrets. FOLDER/api.crt then holds the new certificate and the earlier
# ones. If api/api.key has been deleted, it makes a new key and drops the earlier certificates.
set -eu
usage='usage: make-secrets.sh FOLDER [NAME...]          create all secrets; each NAME is a further DNS name of the APIs
       make-secrets.sh --renew FOLDER [NAME...]  replace only the certificate, with its names and these
       make-secrets.sh --upgrade FOLDER          rearrange a folder of release 0.3.0, and keep its secrets
       make-secrets.sh --add-holds FOLDER        add the token for holds to a folder of release 0.4.0'
here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
days=825
# FOLDER keeps other users out. Everything in it is readable, because Compose mounts it with its owner and mode.
umask 022

fail() {
    printf '%s\n' "$1" >&2
    exit 2
}

# put FILE COMMAND...: replace FILE by the command's output, in one step.
put() {
    target=$1
    shift
    "$@" > "$target.new"
    mv "$target.new" "$target"
}

new_key() {
    openssl ecparam -name prime256v1 -genkey -noout
}

# certificate KEY NAMES. Each has its own subject, because OpenSSL looks trusted certificates up by subject.
certificate() {
    openssl req -x509 -new -key "$1" -days $days -subj "/CN=roamcast-api-$(openssl rand -hex 4)" \
        -addext "subjectAltName=$(echo "$2" | tr , '\n' | sort -u | paste -s -d , -)" \
        -addext keyUsage=critical,digitalSignature,keyCertSign
}

create() {
    for name in admin-token login-token backend-token backend-key database-password; do
        openssl rand -hex 32 > "$name"
    done
    {
        echo "$(cat admin-token) admin label=admin"
        echo "$(cat login-token) enrol groups=phones prefix=phone- may=revoke,erase label=login"
        echo "$(cat backend-token) enrol groups=backend prefix=backend label=bridge"
    } > tokens
    for name in localhost api api1 api2 api3 api.roamcast.svc station-0.stations station-1.stations station-2.stations; do
        names=$names,DNS:$name
    done
    new_key > api.key
    certificate api.key "IP:127.0.0.1$names" > api.crt
}

# Give each kind of container a folder with only its own secrets. This can be interrupted and repeated.
arrange() {
    mkdir -p station api bridge postgres
    chmod 755 station api bridge postgres
    for file in api/api.crt bridge/api.crt postgres/database-password; do
        [ -e $file ] || put $file cat "${file#*/}"
    done
    for file in station/admin-token station/api.crt api/api.key \
        bridge/backend-token bridge/backend-key bridge/database-password; do
        [ -e $file ] || put $file cat "${file#*/}"
        ln -sf $file "${file#*/}"
    done
    # `tokens` gets no link: an editor could replace the link, and a deleted token would stay valid.
    if [ ! -e api/tokens ]; then
        put tokens sed 's/ groups=backend label=bridge$/ groups=backend prefix=backend label=bridge/' tokens
        mv tokens api/tokens
    fi
    [ -e postgres/superuser-password ] || put postgres/superuser-password openssl rand -hex 32
    put postgres/create-role.sql cat "$here/create-role.sql"
}

# --upgrade does not add this token, because it grants a new right. This can be repeated.
add_holds() {
    [ -s bridge/hold-token ] || put bridge/hold-token openssl rand -hex 32
    grep -qFf bridge/hold-token api/tokens ||
        put api/tokens printf '%s\n' "$(cat api/tokens)" "$(cat bridge/hold-token) hold label=holds"
}

# Clients also trust the earlier certificates of the same key, so the APIs can restart one by one.
renew() {
    present=$(openssl x509 -in api/api.crt -noout -text | sed -n '/Subject Alternative Name/{n;s/ Address//g;s/ //g;p;}')
    [ -n "$present" ] || fail "$folder/api/api.crt is no certificate with names; copy $folder/api.crt there"
    if [ ! -e api/api.key ]; then
        put station/api.crt true
        put api/api.key new_key
    fi
    certificate api/api.key "$present$names" > renewed.crt
    put station/api.crt cat renewed.crt station/api.crt
    put bridge/api.crt cat station/api.crt
    mv renewed.crt api/api.crt
}

action=create
case ${1-} in
    --renew | --upgrade | --add-holds) action=${1#--} && shift ;;
    -h | --help) echo "$usage" && exit ;;
esac
case ${1-} in '' | -*) fail "$usage" ;; esac
folder=${1%/}
shift
names=
for name; do
    case $name in
        -*) fail "$usage" ;;
        '' | *[!A-Za-z0-9.*_-]*) fail "'$name' is no DNS name; write it like api4.example.org" ;;
        *[!0-9.]*) names=$names,DNS:$name ;;
        *) names=$names,IP:$name ;;
    esac
done

unset CDPATH
case $action in
    create)
        [ ! -e "$folder" ] || fail "$folder exists and is not overwritten; see --help for --renew and --upgrade"
        draft=$(mktemp -d "$folder.XXXXXX")
        trap 'rm -rf "$draft"' EXIT
        (cd "$draft"; create; arrange; add_holds)
        mv "$draft" "$folder"
        echo "created $folder; its certificate lasts $days days"
        ;;
    upgrade)
        [ -z "$names" ] || fail "$usage"
        for name in admin-token backend-token backend-key database-password api.crt api.key tokens; do
            [ -s "$folder/$name" ] || [ -s "$folder/api/$name" ] || fail "$folder has no $name; put that file back"
        done
        chmod 700 "$folder"
        (cd "$folder"; arrange)
        echo "upgraded $folder; the token file is now $folder/api/tokens"
        ;;
    add-holds)
        [ -z "$names" ] || fail "$usage"
        [ -r "$folder/api/tokens" ] || fail "$folder has no api/tokens; if it is from 0.3.0, run --upgrade first"
        (cd "$folder"; add_holds)
        echo "added $folder/bridge/hold-token; now restart the bridges"
        ;;
    renew)
        [ -e "$folder/api/api.crt" ] || fail "$folder has no api/api.crt; if it is from 0.3.0, run --upgrade first"
        (cd "$folder"; renew)
        echo "renewed for $days days; give $folder/api.crt to your login service, and then restart the APIs"
        ;;
esac
