"""A device's side of a login that expires: a fresh token from the provider, exchanged for a credential."""

from dataclasses import dataclass

import httpx

from roamcast.mh_agent import SignInRequired


@dataclass
class Login:
    """The data that a device keeps after a sign-in. Save it whenever `refresh_token` changes."""

    service: str
    token_endpoint: str
    client_id: str
    refresh_token: str
    device: str
    public_key: str

    def credential(self) -> str:
        """Return a new credential. Pass this method to `Agent` as `renew`."""
        # A cached token would give the same end again, so each call asks the provider.
        grant = {"grant_type": "refresh_token", "refresh_token": self.refresh_token, "client_id": self.client_id}
        answer = httpx.post(self.token_endpoint, data=grant)
        if answer.status_code == 400 and answer.json()["error"] == "invalid_grant":
            raise SignInRequired
        tokens = answer.raise_for_status().json()
        self.refresh_token = tokens.get("refresh_token", self.refresh_token)
        request = {"device": self.device, "public_key": self.public_key}
        headers = {"Authorization": f"Bearer {tokens['id_token']}"}
        answer = httpx.post(f"{self.service}/enrol", json=request, headers=headers, timeout=30)
        if answer.status_code in (401, 403):
            raise SignInRequired(answer.json()["detail"])
        return answer.raise_for_status().text
