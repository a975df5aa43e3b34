# The life of a key, a user, a role and a secret. A task that is repeated must change something only the first time.
- hosts: localhost
  gather_facts: false
  vars:
    user_arn: "{{ user.results[0].user.arn }}"
    root_arn: "arn:aws:iam::{{ user_arn.split(':')[4] }}:root"
  module_defaults:
    group/aws:
      endpoint_url: "{{ endpoint }}"
    group/community.hashi_vault.vault:
      url: "{{ vault }}"
  tasks:
    - amazon.aws.iam_user: {name: ansible, state: present}
      loop: [true, false]
      register: user
      failed_when: user is failed or user.changed != item

    - community.aws.iam_role:
        name: ansible
        create_instance_profile: false
        assume_role_policy_document:
          Version: "2012-10-17"
          Statement: [{Effect: Allow, Action: "sts:AssumeRole", Principal: {AWS: "{{ user_arn }}"}}]
      <<: &twice
        loop: [true, false]
        register: result
        failed_when: result is failed or result.changed != item

    - name: Create a key without tags
      amazon.aws.kms_key: {alias: ansible}
      <<: *twice

    - name: Change all its settings
      amazon.aws.kms_key:
        alias: ansible
        description: changed
        enable_key_rotation: true
        tags: {team: shop}
        policy:
          Version: "2012-10-17"
          Statement: [{Sid: Ansible, Effect: Allow, Action: "kms:*", Resource: "*", Principal: {AWS: "{{ root_arn }}"}}]
        grants:
          - {name: plain, grantee_principal: "{{ user_arn }}", operations: [Encrypt, Decrypt]}
          - name: bound
            grantee_principal: "{{ user_arn }}"
            retiring_principal: "{{ root_arn }}"
            operations: [Decrypt]
            constraints: {encryption_context_equals: {app: shop}}
      <<: *twice

    - amazon.aws.kms_key_info: {alias: ansible}
      register: info
    - assert:
        that:
          - info.kms_keys[0].tags.team == "shop"
          - info.kms_keys[0].grants | length == 2
          - info.kms_keys[0].enable_key_rotation
          - info.kms_keys[0].key_policies[0].Statement[0].Sid == "Ansible"

    - name: Remove its tags and grants, and disable it
      amazon.aws.kms_key: {alias: ansible, tags: {}, grants: [], purge_grants: true, enabled: false}
      <<: *twice
    - assert:
        that: not (result.results[1].tags or result.results[1].grants or result.results[1].enabled)

    - amazon.aws.kms_key: {alias: ansible, state: absent, pending_window: 7}
      <<: *twice
    - community.aws.iam_role: {name: ansible, state: absent}
      <<: *twice
    - amazon.aws.iam_user: {name: ansible, state: absent}
      <<: *twice

    - community.hashi_vault.vault_kv2_write: {path: ansible, data: {word: apples}, read_before_write: true}
      <<: *twice
    - community.hashi_vault.vault_token_create: {policies: [], meta: {}}
      register: child
    - community.hashi_vault.vault_kv2_get: {path: ansible, token: "{{ child.login.auth.client_token }}"}
      register: read
      failed_when: read.secret.word != "apples"
    - community.hashi_vault.vault_kv2_delete: {path: ansible}
