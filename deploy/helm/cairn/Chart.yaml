apiVersion: v2
name: cairn
description: A Redis-compatible cluster in which an acknowledged write is never lost
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.29.0-0"
keywords: [redis, valkey, raft, database]
