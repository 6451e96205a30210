apiVersion: v2
name: zookeeper
description: Java servers with the names, labels, claims and service account of Bitnami's chart
version: 1.0.0
