//! The Kubernetes scheduler: runs the planner against the API.
