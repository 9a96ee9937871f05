"""A chat with sign-in and rooms: a React app, a login service and a worker."""
