apiVersion: v2
name: lockstep
description: A key management cluster with the APIs of AWS KMS and Vault
type: application
version: 1.10.0-dev
home: https://github.com/lockstep-kms/lockstep
