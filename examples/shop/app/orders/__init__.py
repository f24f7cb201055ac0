"""Orders, each with an uploaded file."""
