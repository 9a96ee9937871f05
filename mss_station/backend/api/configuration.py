"""The routes for groups, topics and settings."""

from __future__ import annotations

from typing import Annotated, Final

from fastapi import APIRouter, Path, Request
from pydantic import BaseModel, Field

from roamcast.mss_station.admin.settings import Setting
from roamcast.mss_station.admin.topics import Permission, Topic
from roamcast.mss_station.backend.api.access import Station
from roamcast.mss_station.backend.api.models import NAMES_MAX, Body, Changed, Name, NameInPath, Page, Paging, changed
from roamcast.mss_station.config.settings import SETTINGS
from roamcast.mss_station.config.topic_schema import some_names
from roamcast.transport.identity.toml_files import NAME

TOPIC_PATTERN: Final = rf"^{NAME.pattern}(\.<host>)?$"

TopicInPath = Annotated[str, Path(pattern=TOPIC_PATTERN)]
SettingInPath = Annotated[str, Path(max_length=64, json_schema_extra={"enum": [*SETTINGS]})]
Who = Annotated[
    list[Annotated[str, Field(pattern=rf"^(\*|@?{NAME.pattern})$")]],
    Field(max_length=NAMES_MAX, description="Host names, @groups, or * for every host."),
]

groups = APIRouter(prefix="/groups", tags=["groups"])
topics = APIRouter(prefix="/topics", tags=["topics"])
settings = APIRouter(prefix="/settings", tags=["settings"])


# ---- groups ----


class Members(Body):
    """Hosts, which need not be enrolled yet."""

    hosts: list[Name] = Field(max_length=NAMES_MAX)


class GroupSize(BaseModel):
    """A host group and its number of members."""

    name: str
    size: int


@groups.get("")
def list_groups(window: Paging, admin: Station) -> Page[GroupSize]:
    """List the host groups."""
    sizes = (GroupSize(name=group.name, size=len(group.hosts)) for group in admin.groups.list())
    return window.of(sizes, lambda group: group.name)


@groups.get("/{name}")
def list_members(name: NameInPath, window: Paging, admin: Station) -> Page[str]:
    """List the members of a host group."""
    return window.of(admin.groups.get(name).hosts, str)


@groups.put("/{name}")
def set_members(name: NameInPath, members: Members, request: Request, admin: Station) -> Changed:
    """Replace the members of a host group, and create it if necessary."""
    request.state.subject = some_names(members.hosts)
    return changed(admin.groups.set(name, members.hosts))


@groups.post("/{name}/add")
def add_members(name: NameInPath, members: Members, request: Request, admin: Station) -> Changed:
    """Add hosts to a host group, and create it if necessary."""
    request.state.subject = some_names(members.hosts)
    return changed(admin.groups.add(name, members.hosts))


@groups.post("/{name}/drop")
def drop_members(name: NameInPath, members: Members, request: Request, admin: Station) -> Changed:
    """Remove hosts from a host group."""
    request.state.subject = some_names(members.hosts)
    return changed(admin.groups.drop(name, members.hosts))


@groups.delete("/{name}")
def delete_group(name: NameInPath, admin: Station) -> Changed:
    """Delete a host group."""
    return changed(admin.groups.delete(name))


# ---- topics ----


class NewTopic(Body):
    """A topic or a topic family. Without a list, the setting topic-default applies; an empty one allows nobody."""

    name: str = Field(pattern=TOPIC_PATTERN)
    send: Who | None = None
    receive: Who | None = None


class Holders(Body):
    """Names in one permission list."""

    permission: Permission
    who: Who


class Grant(Holders):
    """Names to add to a permission list."""

    only: bool = Field(False, description="Replace the list.")


@topics.get("")
def list_topics(window: Paging, admin: Station) -> Page[Topic]:
    """List the topics."""
    return window.of(admin.topics.list(), lambda topic: topic.name)


@topics.post("", status_code=201)
def add_topic(new: NewTopic, request: Request, admin: Station) -> Changed:
    """Create a topic, or a family such as `pos.<host>`. An existing name gets 409."""
    request.state.subject = new.name
    return changed(admin.topics.add(new.name, send=new.send, receive=new.receive))


@topics.get("/{name}")
def get_topic(name: TopicInPath, admin: Station) -> Topic:
    """Return a topic and its permissions."""
    return admin.topics.get(name)


@topics.post("/{name}/grant")
def grant_permission(name: TopicInPath, grant: Grant, request: Request, admin: Station) -> Changed:
    """Add names to a permission list, or replace it."""
    request.state.subject = f"{grant.permission}{' only' * grant.only} {some_names(grant.who)}"
    return changed(admin.topics.grant(name, grant.permission, grant.who, only=grant.only))


@topics.post("/{name}/revoke")
def revoke_permission(name: TopicInPath, holders: Holders, request: Request, admin: Station) -> Changed:
    """Remove names from a permission list."""
    request.state.subject = f"{holders.permission} {some_names(holders.who)}"
    return changed(admin.topics.revoke(name, holders.permission, holders.who))


@topics.delete("/{name}")
def remove_topic(name: TopicInPath, admin: Station) -> Changed:
    """Delete a topic with its permissions, subscriptions and retained message."""
    return changed(admin.topics.remove(name))


# ---- settings ----


class NewValue(Body):
    """The value of a setting."""

    value: bool | int | str | Who = Field(description='Text as on the command line, such as "14d", or a JSON value.')
    confirm: bool = Field(
        False, description="Change login-exempt or lowest-agent-version even if that shuts out enrolled hosts."
    )


@settings.get("")
def list_settings(window: Paging, admin: Station) -> Page[Setting]:
    """List the settings."""
    return window.of(sorted(admin.settings.list(), key=lambda setting: setting.name), lambda setting: setting.name)


@settings.get("/{name}")
def get_setting(name: SettingInPath, admin: Station) -> Setting:
    """Return a setting."""
    return admin.settings.get(name)


@settings.put("/{name}")
def set_setting(name: SettingInPath, new: NewValue, request: Request, admin: Station) -> Changed:
    """Change a setting."""
    change = admin.settings.set(name, new.value, confirm=new.confirm)
    request.state.subject = change.writes[0].entry.text
    return changed(change)


@settings.post("/{name}/reset")
def reset_setting(name: SettingInPath, admin: Station) -> Changed:
    """Return a setting to its default."""
    return changed(admin.settings.reset(name))
