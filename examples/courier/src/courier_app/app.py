"""Connect the phone's logic to the device: its keystore, life cycle, network and location."""

from __future__ import annotations

import asyncio
import hashlib
import json
import logging
from pathlib import Path

import flet as ft
from flet_geolocator import Geolocator, GeolocatorPermissionStatus
from flet_secure_storage import SecureStorage

from courier_app.phone import Phone, open_phone
from courier_app.positions import Position
from courier_app.screens import EnrolScreen, JobScreen, apply_theme, show_end
from roamcast.mh_agent import CurveKeys, generate_keys


class App:
    """The app, with its files in `storage`. `backend` is the dispatcher's address that enrolment suggests."""

    def __init__(self, storage: Path, backend: str) -> None:
        self._storage = storage
        self._backend = backend
        self._running: dict[Path, asyncio.Task[None]] = {}

    async def main(self, page: ft.Page) -> None:
        """Run one Flet session."""
        apply_theme(page, "Courier")
        keys = await device_keys()
        # One folder per key: each browser is a phone of its own, and a device whose keystore was wiped enrols again.
        credential = self._storage / hashlib.sha256(keys.public.encode()).hexdigest()[:16] / "host.toml"
        credential.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        if not credential.exists():
            await EnrolScreen(page, self._backend, keys.public, credential).done.wait()
        while (earlier := self._running.get(credential)) and earlier.cancel():  # a state admits one agent
            await asyncio.wait([earlier])
        self._running[credential] = asyncio.create_task(run_phone(page, credential, keys.secret))


async def device_keys() -> CurveKeys:
    """Return the key pair from the device's keystore, after making it at the first start."""
    keystore = SecureStorage()
    if saved := await keystore.get("roamcast-keys"):
        return CurveKeys(*json.loads(saved))
    keys = generate_keys()
    await keystore.set("roamcast-keys", json.dumps([keys.public, keys.secret]))
    return keys


async def run_phone(page: ft.Page, credential: Path, secret_key: str) -> None:
    """Show the jobs until the task is cancelled or the phone fails, as it does when it is revoked."""
    try:
        async with open_phone(credential, secret_key) as phone:
            device = Device(page, phone)
            screen = JobScreen(page, phone, device.set_offline, device.use_gps)
            try:
                while True:
                    phone.changed.clear()
                    await screen.refresh()
                    await phone.changed.wait()
            finally:
                device.release()
    except asyncio.CancelledError:
        show_end(page, "The app was closed, or opened in another window.")
        raise
    except Exception as error:
        logging.exception("the phone has stopped")
        cause = error.exceptions[0] if isinstance(error, ExceptionGroup) else error
        show_end(page, f"The app has stopped: {cause}")


class Device:
    """Passes the device's events to the phone."""

    def __init__(self, page: ft.Page, phone: Phone) -> None:
        self._page = page
        self._phone = phone
        self._visible = True
        self._offline = False
        self._geolocator = Geolocator()
        self._connectivity = ft.Connectivity(on_change=self._on_network)
        page.on_app_lifecycle_state_change = self._on_life_cycle
        page.on_connect = page.on_disconnect = self._on_browser

    def release(self) -> None:
        """Pass on no more events."""
        self._page.on_app_lifecycle_state_change = self._page.on_connect = self._page.on_disconnect = None
        self._connectivity.on_change = None

    async def set_offline(self, offline: bool) -> None:
        """Stay suspended even in the foreground, or stop doing so."""
        self._offline = offline
        await self._phone.set_active(self._visible and not offline)

    async def use_gps(self) -> bool:
        """Ask for the location permission, and return whether real positions now replace the simulated ones."""
        granted = (GeolocatorPermissionStatus.WHILE_IN_USE, GeolocatorPermissionStatus.ALWAYS)
        if await self._geolocator.request_permission() not in granted:
            return False
        self._phone.locate = self._locate
        return True

    async def _locate(self) -> Position | None:
        try:
            fix = await self._geolocator.get_current_position()
        except RuntimeError, TimeoutError:  # location is switched off, or there is no signal
            return None
        return None if fix.latitude is None or fix.longitude is None else Position(fix.latitude, fix.longitude)

    async def _on_life_cycle(self, event: ft.AppLifecycleStateChangeEvent) -> None:
        # INACTIVE is not among these: a dialog over the app is no reason to disconnect.
        if event.state in (ft.AppLifecycleState.HIDE, ft.AppLifecycleState.PAUSE):
            await self._set_visible(False)
        elif event.state in (ft.AppLifecycleState.SHOW, ft.AppLifecycleState.RESUME):
            await self._set_visible(True)

    async def _on_browser(self, event: ft.Event[ft.Page]) -> None:
        await self._set_visible(event.name == "connect")

    async def _set_visible(self, visible: bool) -> None:
        self._visible = visible
        await self._phone.set_active(visible and not self._offline)

    async def _on_network(self) -> None:
        await self._phone.agent.network_changed()
