//! A client of the Kubernetes API, with informers, work queues and leader election.
