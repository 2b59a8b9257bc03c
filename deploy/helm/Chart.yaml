apiVersion: v2
name: qaexchange
description: A futures exchange, replicated through Raft
type: application
version: 0.1.0
kubeVersion: ">=1.27.0-0"
