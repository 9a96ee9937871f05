"""Logins that expire with an OpenID Connect provider's tokens. docs/applications/sign-in.md explains the files."""
