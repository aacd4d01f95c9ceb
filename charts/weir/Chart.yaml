apiVersion: v2
name: weir
description: Kubernetes operator for Weir, a NATS-compatible broker. Manages clusters, accounts, users, streams, consumers and buckets.
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.30.0-0"
keywords: [nats, messaging, jetstream, streaming, operator]
