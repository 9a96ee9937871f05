"""Users, teams and their current state, as docs/applications/teams.md describes them."""
