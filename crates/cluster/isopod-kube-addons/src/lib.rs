//! Services, DNS, Ingress and the other built-in add-ons of a cluster.
