apiVersion: v2
name: barnabas
description: A Kafka broker in one small binary, with a schema registry, a console and backups
type: application
version: 0.7.0
appVersion: 0.7.0
# Pods have the label with their number since this release.
kubeVersion: ">=1.28.0-0"
keywords: [kafka]
