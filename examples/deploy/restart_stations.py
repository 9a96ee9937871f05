"""Delete the pods of all stations of another release at once: restart_stations.py ACCOUNT RELEASE.

Stations of different releases do not link, so a StatefulSet's rolling update would wait for ever for its first pod. The
Job `upgrade` in kubernetes.yaml runs this instead. ACCOUNT is the folder with the files of its service account.
"""

from __future__ import annotations

import json
import os
import ssl
import sys
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from typing import Final
from urllib.parse import urlencode

TIMEOUT_S: Final = 60.0
REMEDY: Final = "check the Role `upgrade`, or run `kubectl delete pod --selector app=station` yourself"


def delete_pods(account: Path, selector: str) -> list[str]:
    """Delete the matching pods of the account's namespace, and return their names. Raises OSError, HTTPException."""
    namespace, token = ((account / name).read_text().strip() for name in ("namespace", "token"))
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # the default context refuses the CAs of older clusters
    tls.load_verify_locations(account / "ca.crt")
    host, port = os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])
    path = f"/api/v1/namespaces/{namespace}/pods?{urlencode({'labelSelector': selector})}"
    with closing(HTTPSConnection(host, port, timeout=TIMEOUT_S, context=tls)) as connection:
        connection.request("DELETE", path, headers={"Authorization": f"Bearer {token}"})
        response = connection.getresponse()
        if response.status != HTTPStatus.OK:
            raise HTTPException(f"Kubernetes has answered {response.status} {response.reason}")
        return [pod["metadata"]["name"] for pod in json.load(response)["items"] or ()]


def main(account: str, release: str) -> None:
    """Exit with code 1 if the pods could not be deleted."""
    try:
        names = delete_pods(Path(account), f"app=station,release!={release}")
    except (OSError, HTTPException) as error:
        sys.exit(f"error: the stations were not restarted: {error}; {REMEDY}")
    print(f"restarting {', '.join(names)}" if names else f"no station has another release than {release}")


if __name__ == "__main__":
    main(*sys.argv[1:])
