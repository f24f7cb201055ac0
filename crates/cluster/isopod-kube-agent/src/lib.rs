//! The Kubernetes node agent: runs pods through CRI.
