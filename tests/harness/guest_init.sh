#!/bin/sh
# Process 1 of the User-mode Linux guest of volumes.py. It serves /run/export over NFS and SMB, and runs $WORK/command.
#
# The guest sees the host's files, and can write only $WORK and $BUILD. $BUILD/volumes holds the unpacked servers.
set -eu
trap 'echo o > /proc/sysrq-trigger; sleep 60' EXIT
export PATH=/usr/sbin:/usr/bin:/sbin:/bin

mount -t proc proc /proc
mount -t sysfs sys /sys
mkdir /dev/shm
ln -s /proc/self/fd /dev/fd
for place in /dev/shm /run /var/lib /var/log /var/cache; do mount -t tmpfs none $place; done
mkdir -p /run/lib /run/samba /run/rpcbind /run/tmp /run/work /var/lib/nfs/v4recovery /var/lib/samba/private \
  /var/log/samba
mount -t hostfs -o "$WORK" none /run/work
mount -t hostfs -o "$BUILD" none "$BUILD"
hostname localhost
ip link set lo up

ln -s "$BUILD/volumes/usr/lib/uml/modules" /run/lib/modules
modprobe -qd /run -a overlay nfsd nfsv3 nfsv4 cifs nls_utf8 cmac hmac md5 sha512 gcm ccm ecb ctr ghash
mount -t overlay -o "lowerdir=$BUILD/volumes/usr:/usr" none /usr
{ cat /etc/passwd; printf '%s:x:65534:65534::/:/bin/false\n' _rpc statd; } > /run/passwd
mount --bind /run/passwd /etc/passwd
mkdir /run/export  # no directory of the host, because it could contain the checkout
mount /dev/ubda /run/export

mkdir /var/lib/nfs/sm /var/lib/nfs/sm.bak
touch /var/lib/nfs/etab /var/lib/nfs/rmtab
mount -t nfsd none /proc/fs/nfsd
rpcbind
rpc.statd --no-notify
exportfs -i -o rw,async,no_root_squash,fsid=0,no_subtree_check 127.0.0.0/8:/run/export
rpc.mountd
rpc.nfsd --grace-time 10 4
echo Y > /proc/fs/nfsd/v4_end_grace
echo Y > /proc/fs/lockd/nlm_end_grace

cat > /run/smb.conf << 'END'
[global]
map to guest = bad user
[share]
path = /run/export
guest ok = yes
read only = no
force user = root
END
smbd -s /run/smb.conf
until ss -Hltn 'sport = 445' | grep -q .; do sleep 0.1; done

status=0
sh /run/work/command > /run/work/output 2>&1 || status=$?
echo $status > /run/work/status
sync /run/work/output /run/work/status
