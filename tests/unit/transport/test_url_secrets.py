"""Passwords and tokens of URLs do not reach messages."""

import pytest

from roamcast.transport.url_secrets import redact_urls


def test_parts_of_a_password_that_a_parser_quotes_are_hidden():
    url = "ftp://user:Xyzzy/Plugh%21@store/logs"
    assert redact_urls("Port could not be cast as 'Xyzzy'", url) == "Port could not be cast as '***'"
    assert redact_urls("/Plugh!@store/logs: not found", url) == "/***@store/logs: not found"


@pytest.mark.parametrize("url", ["/var/logs@2", "s3://bucket/logs@2", "hdfs://store:8020/logs?region=north"])
def test_a_url_without_a_secret_is_unchanged(url):
    assert redact_urls(url, url) == url
