# Runs 'ironkeeper migrate' on the hosts of the group "zookeeper": first a dry run everywhere, then
# one host at a time, the leader last. reference/migration.md#migrate-with-ansible describes the variables.
- name: Check every host
  hosts: zookeeper
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars: &variables
    # Only root can change this place, and unlike /tmp it allows programs.
    ironkeeper_copy: /opt/.ironkeeper-playbook
    ironkeeper_is_rollback: "{{ ironkeeper_rollback | default(false) | bool }}"
    ironkeeper_service: "{{ zookeeper_unit | default('zookeeper') }}.service"
    ironkeeper_command: >-
      {{ ironkeeper_copy }} migrate {{ ironkeeper_arguments | default('') }}
      {{ '--rollback' if ironkeeper_is_rollback | bool else ironkeeper_selection.stdout }}
    # No order of the hosts could keep such an ensemble serving.
    ironkeeper_needs_downtime: >-
      {{ ironkeeper_dry_run.stderr is search('Downtime: (this is a standalone|every quorum needs)') }}
  tasks:
    - block:
        # The copy is removed again, so it is no change, and check mode may make it.
        - &copy_program
          name: Copy the program
          ansible.builtin.copy:
            src: "{{ ironkeeper_program }}"
            dest: "{{ ironkeeper_copy }}"
            mode: "700"
          check_mode: false
          changed_when: false
          diff: false
        - &select_server
          name: Select the unit's server, in case the host has several
          ansible.builtin.shell: >-
            ps -e -o unit:256= -o comm= -o pid= | awk -v unit={{ ironkeeper_service | quote }}
            '$1 == unit && $2 == "java" { pid = $3; count++ } END { if (count == 1) print "--pid", pid }'
          register: ironkeeper_selection
          check_mode: false
          changed_when: false
        - name: Do a dry run
          ansible.builtin.command: "{{ ironkeeper_command }} --dry-run"
          register: ironkeeper_dry_run
          check_mode: false
          changed_when: false
          failed_when: "ironkeeper_dry_run.rc != 0 and 'Downtime: ' not in ironkeeper_dry_run.stderr"
        - name: Run the checks that follow the one for downtime
          when: ironkeeper_dry_run.rc != 0
          ansible.builtin.command: "{{ ironkeeper_command }} --dry-run --allow-downtime"
          register: ironkeeper_second_dry_run
          check_mode: false
          changed_when: false
      always:
        - &remove_program
          name: Remove the copy of the program
          ansible.builtin.file: {path: "{{ ironkeeper_copy }}", state: absent}
          check_mode: false
          changed_when: false
    # Ansible 2.16 and earlier ignore any_errors_fatal in a block that has 'always'.
    - &stop_after_failure
      name: Stop if another host has failed
      when: ansible_play_hosts_all | difference(ansible_play_hosts) | length > 0
      ansible.builtin.fail:
        msg: Stopped after the failure on {{ ansible_play_hosts_all | difference(ansible_play_hosts) | join(', ') }}
    - name: Keep the plan
      ansible.builtin.set_fact:
        ironkeeper_plan: "{{ ironkeeper_second_dry_run.stdout | default(ironkeeper_dry_run.stdout) }}"
    - &order_hosts
      name: Order the hosts
      ansible.builtin.group_by:
        key: >-
          ironkeeper_{{ 'down' if 'No server is serving' in ironkeeper_plan
          else 'leader' if ironkeeper_plan is search('serves as leader|, leader, UID') else 'others' }}
      # A group has its hosts in the order in which they finish this task.
      throttle: 1
      changed_when: false
    - name: Show the plan
      when: ansible_check_mode
      ansible.builtin.debug: {msg: "{{ ironkeeper_plan.splitlines() }}"}
      changed_when: >-
        ironkeeper_plan is not search('Already migrated|Nothing to roll back')
        or 'would be added' in ironkeeper_plan
    - name: Refuse avoidable downtime
      when:
        - ironkeeper_dry_run.rc != 0
        - not ironkeeper_needs_downtime | bool
        # Those hosts come first, and the command checks again before it stops a server.
        - not (groups.ironkeeper_down is defined and 'no quorum would remain' in ironkeeper_dry_run.stderr)
      ansible.builtin.fail: {msg: "{{ ironkeeper_dry_run.stderr_lines[0] }} in ironkeeper_arguments"}
    - name: Refuse a rollback that is expected to fail
      when: "'Java is not expected to start' in ironkeeper_plan"
      ansible.builtin.fail: {msg: "{{ ironkeeper_plan.splitlines() }}"}
    - name: Refuse the server of another unit
      when:
        - zookeeper_unit is defined
        - "'Java server: ' in ironkeeper_plan"
        - "'Restart ' ~ ironkeeper_service ~ ' with' not in ironkeeper_plan"
      ansible.builtin.fail:
        msg: The Java server does not run in {{ ironkeeper_service }}. Correct or remove zookeeper_unit
    - when: "ironkeeper_options is defined and 'Java server: ' in ironkeeper_plan"
      block:
        - name: Read Java's system properties
          ansible.builtin.command: ps -ww -C java -o args=
          register: ironkeeper_java
          check_mode: false
          changed_when: false
        # The server keeps Java's properties and gets no others, and these may restrict access.
        - name: Refuse options that would not be applied
          vars:
            lacking: >-
              {{ (ironkeeper_options or '').split() | select('match', '-D')
              | reject('in', ironkeeper_java.stdout.split()) | map('regex_replace', '=.*', '') | list }}
          when: lacking | length > 0
          ansible.builtin.fail:
            msg: >-
              Java lacks {{ lacking | join(', ') }} of ironkeeper_options. Restart Java with them,
              or remove the variable

# These have no service to lose, and none of them may be able to serve without the others.
- name: Switch the servers that are down
  hosts: zookeeper
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars: *variables
  tasks:
    - when: "'ironkeeper_down' in group_names and not ansible_check_mode"
      block:
        - *copy_program
        - *select_server
        # A quorum may have returned since the first dry run. Its members must wait their turn.
        - name: Check that the server is still down
          ansible.builtin.command: "{{ ironkeeper_command }} --dry-run --allow-downtime"
          register: ironkeeper_last_dry_run
          changed_when: false
        - name: Keep the plan
          ansible.builtin.set_fact: {ironkeeper_plan: "{{ ironkeeper_last_dry_run.stdout }}"}
        - *order_hosts
      always:
        - *remove_program
    - *stop_after_failure
    - when: "'No server is serving' in ironkeeper_plan and not ansible_check_mode"
      block: &switch
        - *copy_program
        - *select_server
        - name: Switch the server
          ansible.builtin.command: >-
            {{ ironkeeper_command }} {{ '--allow-downtime' if ironkeeper_needs_downtime | bool else '' }}
          register: ironkeeper_result
          changed_when: ironkeeper_result.stdout is search('(?m)^(Switching to|Added the forwarder|Updated) ')
        - name: Show the result
          ansible.builtin.debug: {msg: "{{ ironkeeper_result.stdout_lines + ironkeeper_result.stderr_lines }}"}
      always:
        - *remove_program
    - *stop_after_failure

- name: Switch the other servers, the leader last
  hosts: ironkeeper_others:ironkeeper_leader
  serial: 1
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars: *variables
  tasks:
    - when: not ansible_check_mode
      block: *switch
      always:
        - *remove_program
