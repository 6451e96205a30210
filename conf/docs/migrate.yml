# Migrates the hosts of the group "zookeeper" from Java to IronKeeper, one at a time, the leader
# last. reference/configuration-management.md describes the variables and the rollback.
- name: Install and check IronKeeper beside Java
  hosts: zookeeper
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Create the directory
      ansible.builtin.file: {path: /opt/ironkeeper/bin, state: directory, mode: "755"}
    - name: Copy the program
      ansible.builtin.copy:
        src: "{{ ironkeeper_program }}"
        dest: /opt/ironkeeper/bin/ironkeeper
        mode: "755"
        force: false
    - name: Install the scripts, and adopt Java's configuration
      ansible.builtin.command:
        cmd: /opt/ironkeeper/bin/ironkeeper install --adopt {{ zookeeper_home | quote }} /opt/ironkeeper
        chdir: "{{ zookeeper_home }}"
        creates: /opt/ironkeeper/share
    - name: Look up the settings that keep the behavior of Java's release
      ansible.builtin.command: /opt/ironkeeper/bin/ironkeeper migrate --settings-for {{ zookeeper_release }}
      register: settings
      changed_when: false
    - name: Write the system properties
      ansible.builtin.copy:
        dest: /opt/ironkeeper/etc/server.options
        owner: "{{ zookeeper_user | default('zookeeper') }}"
        mode: "400"
        content: |
          {% for setting in settings.stdout_lines %}
          -Dzookeeper.{{ setting }}
          {% endfor %}
          {{ ironkeeper_options | default('') }}
      diff: false
    - name: Check the configuration and the data
      ansible.builtin.command: /opt/ironkeeper/bin/zkServer.sh check
      environment: &options {JDK_JAVA_OPTIONS: "@/opt/ironkeeper/etc/server.options"}
      register: check
      changed_when: false
      failed_when: check.rc != 0 or 'properties that were not checked' in check.stdout
    - name: Ask for the role
      ansible.builtin.command: /opt/ironkeeper/bin/zkServer.sh status
      environment: *options
      register: status
      changed_when: false
    - name: Find the leader
      ansible.builtin.group_by:
        key: "zookeeper_{{ 'leader' if 'Mode: leader' in status.stdout else 'others' }}"
      changed_when: false

- name: Switch the servers
  hosts: zookeeper_others:zookeeper_leader
  serial: 1
  become: true
  gather_facts: false
  vars:
    unit: "{{ zookeeper_unit | default('zookeeper') }}.service"
    drop_in: /etc/systemd/system/{{ unit }}.d/use-ironkeeper.conf
    program: "{{ 'java' if ironkeeper_rollback | default(false) | bool else 'ironkeeper' }}"
  tasks:
    - name: Find out which program runs
      ansible.builtin.shell: &find_program ps -e -o unit:256= -o comm= | tr -s ' ' | grep -Fx '{{ unit }} {{ program }}'
      register: found
      changed_when: false
      failed_when: false
    - when: found.rc != 0
      block:
        - &wait_for_members
          name: Wait until every member serves
          ansible.builtin.command: /opt/ironkeeper/bin/zkServer.sh status
          environment: *options
          delegate_to: "{{ item }}"
          loop: "{{ groups.zookeeper }}"
          register: member
          until: "member.stdout is search('Mode: (leader|follower|observer|standalone)')"
          retries: 100
          delay: 3
          changed_when: false
        - name: Find out whether the unit runs as root
          ansible.builtin.command: systemctl show -p User {{ unit }}
          register: unit_user
          changed_when: false
        - name: Stop the server, but not the units that require it
          ansible.builtin.command: systemctl stop --job-mode=ignore-dependencies {{ unit }}
        - name: Create the directory of the drop-in
          ansible.builtin.file: {path: "{{ drop_in | dirname }}", state: directory, mode: "755"}
        - name: Add the drop-in
          when: program == 'ironkeeper'
          ansible.builtin.copy:
            dest: "{{ drop_in }}"
            mode: "644"
            content: |
              [Unit]
              RequiresMountsFor=/opt/ironkeeper
              [Service]
              Type=simple
              PIDFile=
              RemainAfterExit=no
              Restart=always
              {% if unit_user.stdout in ['User=', 'User=root'] %}
              User={{ zookeeper_user | default('zookeeper') }}
              PermissionsStartOnly=yes
              {% endif %}
              Environment=JDK_JAVA_OPTIONS=@/opt/ironkeeper/etc/server.options
              ExecStart=
              ExecStart=/opt/ironkeeper/bin/zkServer.sh start-foreground
              ExecStop=
              ExecReload=
              ExecReload=/bin/kill $MAINPID
        - name: Remove the drop-in
          when: program == 'java'
          ansible.builtin.file: {path: "{{ drop_in }}", state: absent}
        - name: Start the server
          ansible.builtin.systemd: {name: "{{ unit }}", daemon_reload: true, state: started}
        - *wait_for_members
        - name: Verify the program
          ansible.builtin.shell: *find_program
          changed_when: false
