"""A small chat for Android, iOS and the web with Expo, and its backend."""
